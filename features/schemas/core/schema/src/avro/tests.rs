//! Single quotes stand for double quotes here. `tests/schemas` compares with Java and Python on generated cases.

use crate::{Direction, Format, Import, Policy, Rules, Schema, SchemaError};

fn parse_with(text: &str, imports: &[&str], rules: Rules) -> Result<Schema, SchemaError> {
    let texts: Vec<_> = imports.iter().map(|it| it.replace('\'', "\"")).collect();
    let imports: Vec<_> = texts
        .iter()
        .map(|text| Import {
            name: "other",
            text,
        })
        .collect();
    Schema::parse(Format::Avro, &text.replace('\'', "\""), &imports, rules)
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[], Rules::New).unwrap()
}

fn record(fields: &str) -> String {
    format!("{{'type':'record','name':'R','fields':[{fields}]}}")
}

fn field(kind: &str) -> String {
    record(&format!("{{'name':'f','type':{kind}}}"))
}

fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, String> {
    let mut out = vec![7];
    let encoded = schema.encode(&[], &json.replace('\'', "\""), &mut out);
    assert!(out[0] == 7 && (encoded.is_ok() || out.len() == 1));
    encoded
        .map(|()| out.split_off(1))
        .map_err(|it| it.to_string().replace('"', "'"))
}

fn decode(schema: &Schema, payload: &[u8]) -> String {
    let mut out = Vec::new();
    match schema.decode(&[], payload, &mut out) {
        Ok(()) => String::from_utf8(out).unwrap().replace('"', "'"),
        Err(error) => error.to_string(),
    }
}

fn refusals(old: &str, new: &str, direction: Direction) -> Vec<String> {
    let findings = parse(new).refusals(&parse(old), direction, Policy::Strict);
    findings
        .iter()
        .map(|it| it.to_string().replace('"', "'"))
        .collect()
}

const MONEY: &str = "{'type':'bytes','logicalType':'decimal','precision':6,'scale':2}";
const LIST: &str = "{'type':'record','name':'L','fields':[{'name':'next','type':['null','L']}]}";

#[test]
fn the_text_is_compact_and_in_one_order() {
    let schema = parse(
        "/* why */ {'z':1.50,'aliases':['b','x.a'],'name':'shop.Order','type':'record','a':{'y':1e10,'x':-0},'fields':[
          {'default':1,'type':{'type':'double'},'name':'d','order':'DESCENDING'},
          {'name':'e','type':{'name':'E','namespace':'','type':'enum','symbols':['A']}},
          {'name':'again','type':['E',{'type':'shop.Order'}]}]}",
    );
    let text = |default: &str, rest: &str| {
        format!(
            "{{'type':'record','name':'Order','namespace':'shop','fields':[\
             {{'name':'d','type':'double','default':{default},'order':'descending'}},\
             {{'name':'e','type':{{'type':'enum','name':'E','namespace':'','symbols':['A']}}}},\
             {{'name':'again','type':['E','Order']}}],{rest},'aliases':['b','x.a']}}"
        )
        .replace('\'', "\"")
    };
    assert_eq!(schema.text(), text("1", "'z':1.5,'a':{'y':1.0E10,'x':0}"));
    assert_eq!(
        schema.normalized(),
        text("1.0", "'a':{'x':0,'y':1.0E10},'z':1.5")
    );
    assert_eq!(schema.record_name(&[]).unwrap(), "shop.Order");
}

#[test]
fn an_import_is_only_named_and_its_inner_types_are_written_out() {
    let inner = "{'type':'record','name':'In','fields':[{'name':'x','type':{'type':'float','b':1,'a':2},'default':1}]}";
    let import =
        format!("{{'type':'record','name':'a.Out','fields':[{{'name':'in','type':{inner}}}]}}");
    let schema = parse_with("['a.Out','a.In']", &[&import, &import], Rules::New).unwrap();
    assert!(
        schema
            .text()
            .starts_with(r#"["a.Out",{"type":"record","name":"In""#)
    );
    for text in [schema.text(), schema.normalized()] {
        let again = parse_with(&text, &[&import], Rules::New).unwrap();
        assert_eq!(again.identity(), schema.identity());
    }
    assert_eq!(decode(&schema, &[0, 0, 0, 0, 0]), "{'in':{'x':0.0}}");
}

#[test]
fn a_wrong_schema_gets_a_line_with_its_place() {
    let check = |text: &str, expected: &str, loads: bool| {
        let error = parse_with(text, &[], Rules::New).unwrap_err();
        assert_eq!(error.0.replace('"', "'"), expected);
        assert_eq!(
            parse_with(text, &[], Rules::Stored).is_ok(),
            loads,
            "{text}"
        );
    };
    check(
        "{",
        "the schema is no JSON at line 1, column 2: expected a key in double quotes",
        false,
    );
    check(
        &field("'Strng'"),
        "the type Strng is not defined; define it, or add a reference to its subject",
        false,
    );
    check(
        &field("[null]"),
        "R.f: null is no type; write a name in quotes, such as 'null'",
        false,
    );
    check(
        &field("['int',{'type':'int'}]"),
        "R.f: a union has int twice",
        false,
    );
    check(
        &field("'array','items':'int'"),
        "R.f: write 'type': {'type': 'array', ...}",
        false,
    );
    check(
        &field(&record("")),
        "the type R is defined twice, in different ways",
        false,
    );
    check(
        "{'type':'fixed','name':'F','size':-1}",
        "the fixed needs a 'size' from 0 to 2147483647",
        false,
    );
    check(
        "{'type':'fixed','name':'a-b.F','size':1}",
        "'a-b' is no name in Avro; use A-Z, a-z, 0-9 and _, and no digit first",
        true,
    );
    check(
        &field("'string','default':null"),
        "R.f: the default is null, which does not fit the type string; make the type a union with 'null'",
        true,
    );
    check(
        &field("'R','default':{}"),
        "R.f: the default contains itself, or is too large",
        true,
    );
}

#[test]
fn depth_and_length_of_a_schema_are_limited() {
    let error = |text: &str| parse_with(text, &[], Rules::Stored).unwrap_err().0;
    let arrays =
        |levels: usize| "{'type':'array','items':".repeat(levels) + "'int'" + &"}".repeat(levels);
    parse(&arrays(64));
    assert_eq!(error(&arrays(65)), "the schema has more than 64 levels");
    assert!(error(&arrays(10_000)).ends_with("it has too many levels"));
    assert!(error(&" ".repeat(2 << 20)).ends_with("the limit is 1048576"));
    // Each names the next, so that all are written inside the first.
    let link = |at: u32| {
        format!(
            "{{'type':'record','name':'R{at}','fields':[{{'name':'f','type':'R{}'}}]}}",
            (at + 1) % 3_000
        )
    };
    let chain: Vec<_> = (0..3_000).map(link).collect();
    assert_eq!(
        error(&format!("[{}]", chain.join(","))),
        "the schema has more than 64 levels"
    );
    let (space, aliases) = ("n".repeat(100_000), "'a',".repeat(1_000));
    let wide = format!("{{'type':'fixed','size':1,'name':'{space}.F','aliases':[{aliases}'a']}}");
    assert!(error(&wide).starts_with("the full names have more than"));
}

#[test]
fn values_go_both_ways() {
    let check = |kind: &str, json: &str, payload: &[u8]| {
        let schema = parse(&field(kind));
        let json = format!("{{'f':{json}}}");
        assert_eq!(decode(&schema, payload), json);
        assert_eq!(encode(&schema, &json).unwrap(), payload, "{json}");
    };
    let logical = |kind: &str, name: &str| format!("{{'type':'{kind}','logicalType':'{name}'}}");
    let fixed =
        |size: u8, rest: &str| format!("{{'type':'fixed','name':'F','size':{size},{rest}}}");
    check(
        "'long'",
        "-9223372036854775808",
        &[255, 255, 255, 255, 255, 255, 255, 255, 255, 1],
    );
    check("'float'", "0.1", &0.1_f32.to_le_bytes());
    check("'double'", "'-Infinity'", &f64::NEG_INFINITY.to_le_bytes());
    check("'bytes'", "'/wA='", &[4, 255, 0]);
    check(
        "{'type':'map','values':{'type':'array','items':'boolean'}}",
        "{'a':[true],'b':[]}",
        b"\x04\x02a\x02\x01\0\x02b\0\0",
    );
    check(MONEY, "-1.20", &[2, 0x88]);
    check(
        &fixed(3, "'logicalType':'decimal','precision':6"),
        "-2",
        &[255, 255, 254],
    );
    check(
        &fixed(1, "'logicalType':'decimal','precision':3"),
        "'AQ=='",
        &[1],
    );
    check(
        &fixed(16, "'logicalType':'uuid'"),
        "'11111111-1111-1111-1111-111111111111'",
        &[0x11; 16],
    );
    check(
        &fixed(12, "'logicalType':'duration'"),
        "{'months':1,'days':2,'milliseconds':3}",
        &[1, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
    );
    check(&logical("bytes", "big-decimal"), "0.050", &[6, 2, 50, 6]);
    check(&logical("int", "date"), "'1969-12-31'", &[1]);
    check(&logical("int", "time-millis"), "-1", &[1]);
    check(&logical("long", "time-micros"), "'00:00:00.000001'", &[2]);
    check(
        &logical("long", "timestamp-nanos"),
        "'1970-01-01T00:00:00.000000001Z'",
        &[2],
    );
    check(
        &logical("long", "local-timestamp-millis"),
        "'1970-01-01T00:00:00.001'",
        &[2],
    );
    check(&logical("int", "timestamp-millis"), "1", &[2]);
}

#[test]
fn the_schema_bytes_has_no_length() {
    let schema = parse("'bytes'");
    assert_eq!(encode(&schema, "'/wA='").unwrap(), [255, 0]);
    assert_eq!(decode(&schema, &[255, 0]), "'/wA='");
}

#[test]
fn a_union_takes_the_branch_that_loses_nothing() {
    let check = |union: &str, json: &str, branch: u8| {
        assert_eq!(
            encode(&parse(union), json).unwrap()[0],
            2 * branch,
            "{json}"
        );
    };
    check("['double','int','long']", "9007199254740993", 2);
    check("['long','float','double']", "0.5", 1);
    check("['long','float','double']", "0.123456789012", 2);
    check("['null','double']", "1", 1);
    check("['float','double']", "0.12345678901234567890123", 1);
    let wide_decimal = MONEY.replace('6', "38");
    check(
        &format!("['double',{wide_decimal}]"),
        "99999999999999999999.99",
        1,
    );
    let times =
        "[{'type':'long','logicalType':'time-micros'},{'type':'int','logicalType':'time-millis'}]";
    check(times, "'08:53:29.599'", 1);
    check("['bytes','string']", "'abcd'", 1);
    check("['int','long']", "{'long':1}", 1);
    let wide = "{'type':'record','name':'Wide','fields':[{'name':'f','type':'int'},{'name':'g','type':'int','default':0}]}";
    check(&format!("[{wide},{}]", field("'int'")), "{'f':1}", 1);
}

/// What `consume` prints. It has to be encoded as the same payload.
fn printed(schema: &Schema, payload: &[u8]) -> String {
    let wrapped = schema.decode_wrapped(payload, usize::MAX).unwrap();
    let text = wrapped.map_or_else(|| decode(schema, payload), |it| it.replace('"', "'"));
    assert_eq!(encode(schema, &text).as_deref(), Ok(payload), "{text}");
    text
}

#[test]
fn only_a_value_that_would_go_to_another_branch_has_a_wrapper() {
    let check = |union: &str, payload: &[u8], expected: &str| {
        assert_eq!(printed(&parse(union), payload), expected);
    };
    let twins = |kind| format!("[{},{}]", field(kind), field(kind).replace('R', "a.S"));
    check(&twins("'int'"), &[0, 14], "{'f':7}");
    check(&twins("'int'"), &[2, 14], "{'a.S':{'f':7}}");
    check(
        &twins("['int','long']"),
        &[2, 2, 14],
        "{'a.S':{'f':{'long':7}}}",
    );
    check(&twins("'bytes'"), &[2, 2, 255], "{'@a.S':{'f':'/w=='}}");
    check("['null','int','string']", b"\x04\x02a", "'a'");
    check("['bytes','string']", &[0, 4, 255, 0], "{'@bytes':'/wA='}");
    let of_avro = encode(&parse("['bytes','string']"), "{'bytes':'/wA='}");
    assert_eq!(of_avro.unwrap(), b"\0\x08/wA=");
    let events = parse(&twins("'int'"));
    assert_eq!(events.record_name_of(&[], &[2, 14]).unwrap(), "a.S");
    assert!(events.decode_wrapped(&[2, 14], 10).is_err());
}

#[test]
fn each_branch_comes_back_beside_each_other() {
    let (one, other) = (field("['int','long']"), field("'int'").replace('R', "S"));
    let values: [(&str, &[u8]); 16] = [
        ("'null'", b""),
        ("'int'", b"\x02"),
        ("'long'", b"\x02"),
        ("'float'", &0.5_f32.to_le_bytes()),
        ("'double'", &0.5_f64.to_le_bytes()),
        ("'double'", &f64::INFINITY.to_le_bytes()),
        ("'string'", b"\x08AAAA"),
        ("'bytes'", b"\x06\0\0\0"),
        (MONEY, b"\x02\x32"),
        ("{'type':'int','logicalType':'date'}", b"\x02"),
        ("{'type':'enum','name':'E','symbols':['AAAA']}", b"\0"),
        ("{'type':'fixed','name':'F','size':3}", b"\0\0\0"),
        ("{'type':'map','values':'int'}", b"\x02\x02f\x02\0"),
        ("{'type':'map','values':'int'}", b"\x02\x08@int\x02\0"),
        (&one, b"\x02\x02"),
        (&other, b"\x02"),
    ];
    let mut unions = 0;
    for (a, b) in values.iter().flat_map(|a| values.map(|b| (a, b))) {
        for third in ["", ",{'type':'map','values':'long'}"] {
            let list = format!("{{'type':'array','items':[{},{}{third}]}}", a.0, b.0);
            if let Ok(schema) = parse_with(&list, &[], Rules::New) {
                printed(&schema, &[&[4, 0], a.1, &[2], b.1, &[0]].concat());
                unions += 1;
            }
        }
    }
    assert!(unions > 400, "{unions}");
}

#[test]
fn avros_own_json_is_known_by_a_wrapper_or_an_unprintable_byte() {
    let schema = parse(&record(
        "{'name':'b','type':'bytes'},{'name':'u','type':['null','int'],'default':null}",
    ));
    assert_eq!(
        encode(&schema, "{'b':'abcd','u':1}").unwrap(),
        b"\x06\x69\xb7\x1d\x02\x02"
    );
    assert_eq!(
        encode(&schema, "{'b':'abcd','u':{'int':1}}").unwrap(),
        b"\x08abcd\x02\x02"
    );
    assert_eq!(encode(&schema, "{'b':'\\u00ff'}").unwrap(), b"\x02\xff\0");
    assert_eq!(
        encode(&schema, "{'b':'ab!d'}").unwrap_err(),
        "b: expected bytes in base64, found 'ab!d'"
    );
    let mut out = Vec::new();
    schema
        .encode_avro_json(r#"{"b":"abcd"}"#, &mut out)
        .unwrap();
    assert_eq!(out, b"\x08abcd\0");
}

#[test]
fn a_wrong_value_gets_a_line_with_its_path() {
    let check = |kind: &str, json: &str, expected: &str| {
        assert_eq!(encode(&parse(&field(kind)), json).unwrap_err(), expected);
    };
    check(
        "'int'",
        "{'f':2147483648}",
        "f: expected int, found 2147483648",
    );
    check("'float'", "{'f':1e39}", "f: expected float, found 1e39");
    check("'int'", "{}", "f: the field is missing, and has no default");
    check("'int'", "{'g':1}", "g: the schema has no such field");
    check("'int'", "{'f':", "no JSON at column 6: the text ends early");
    check(
        "{'type':'array','items':['null','R']}",
        "{'f':[null,{'f':[1]}]}",
        "f[1].f[0]: expected [null, record R], found 1",
    );
    check(
        "{'type':'enum','name':'E','symbols':['A','B']}",
        "{'f':'C'}",
        "f: expected one of A, B, found 'C'",
    );
    check(
        "{'type':'fixed','name':'F','size':2}",
        "{'f':'AA=='}",
        "f: expected 2 bytes, found 1",
    );
    for number in ["1.234", "10000", "'1,5'"] {
        let expected =
            format!("f: expected bytes (decimal of precision 6 and scale 2), found {number}");
        check(MONEY, &format!("{{'f':{number}}}"), &expected);
    }
}

#[test]
fn a_wrong_payload_is_refused() {
    let check = |kind: &str, payload: &[u8], expected: &str| {
        let schema = parse(&field(kind));
        assert_eq!(decode(&schema, payload), expected);
        assert_eq!(
            schema.validate(&[], payload).unwrap_err().to_string(),
            expected
        );
    };
    check("'int'", &[2, 2], "1 bytes follow the value");
    check(
        "'int'",
        &[128, 128, 128, 128, 16],
        "f: 2147483648 is too large for an int",
    );
    check(
        "'long'",
        &[255, 255, 255, 255, 255, 255, 255, 255, 255, 2],
        "f: a number has more than 64 bits",
    );
    check("'boolean'", &[2], "f: 2 is no boolean");
    check("'string'", &[2, 255], "f: a string is not UTF-8");
    check("'string'", &[4, 0], "f: the payload ends early");
    check("'bytes'", &[1], "f: a length is negative");
    check("['null']", &[2], "f: the union has no branch number 1");
    let ints = "{'type':'array','items':'int'}";
    check(
        ints,
        &[1, 4, 2, 0],
        "f: a block has another length than it says",
    );
    assert_eq!(decode(&parse(ints), &[1, 2, 2, 2, 4, 0]), "[1,2]");
}

#[test]
fn a_few_bytes_can_not_cause_much_work() {
    let is_over = |schema: &str, payload: &[u8]| {
        let error = parse(schema)
            .decode(&[], payload, &mut Vec::new())
            .unwrap_err();
        assert!(error.is_over_budget(), "{error}");
    };
    is_over(
        "{'type':'array','items':'null'}",
        &[128, 128, 128, 128, 128, 128, 128, 128, 128, 1],
    );
    // 60,000 nulls, in each record of a batch.
    is_over("{'type':'array','items':'null'}", &[0xc0, 0xa9, 7, 0]);
    is_over(LIST, &[2; 10_000]);
    is_over(&field("'R'"), &[]);
    let long = record(&format!(
        "{{'name':'{}','type':'null'}}",
        "n".repeat(100_000)
    ));
    is_over(&format!("{{'type':'array','items':{long}}}"), &[126, 0]);
    // Each level holds the one below twice.
    let doubled = (1..60).fold(
        "{'type':'record','name':'R0','fields':[]}".to_owned(),
        |inner, at| {
            let fields = format!(
                "{{'name':'a','type':{inner}}},{{'name':'b','type':'R{}'}}",
                at - 1
            );
            format!("{{'type':'record','name':'R{at}','fields':[{fields}]}}")
        },
    );
    is_over(&doubled, &[]);
    assert_eq!(refusals(&doubled, &doubled, Direction::Backward), [""; 0]);
    // Both branches take each level, and the fault is at the bottom.
    let twins = "{'type':'record','name':'A','fields':[{'name':'f','type':['A',
        {'type':'record','name':'B','fields':[{'name':'f','type':['A','B']}]}]}]}";
    let error = encode(&parse(twins), &("{'f':".repeat(60) + "1" + &"}".repeat(60))).unwrap_err();
    assert!(error.ends_with("too many values for its length"));
    let huge =
        "{'type':'fixed','name':'F','size':2000000000,'logicalType':'decimal','precision':1}";
    assert_eq!(
        encode(&parse(huge), "1").unwrap_err(),
        "the payload gets too long"
    );
}

#[test]
fn these_changes_are_backward_compatible() {
    let check = |old: &str, new: &str| assert_eq!(refusals(old, new, Direction::Backward), [""; 0]);
    check("'int'", "['null','double']");
    check("['int','long']", "'float'");
    check("'string'", "'bytes'");
    check(&record(""), &field("'int','default':1"));
    check(
        &field("'int'"),
        &record("{'name':'g','aliases':['f'],'type':'long'}"),
    );
    check(
        &record(""),
        "{'type':'record','name':'other.R','fields':[]}",
    );
    check(
        &record(""),
        "{'type':'record','name':'a.S','aliases':['.R'],'fields':[]}",
    );
    check(
        "{'type':'enum','name':'E','symbols':['A','B']}",
        "{'type':'enum','name':'E','symbols':['A'],'default':'A'}",
    );
    check(LIST, LIST);
}

#[test]
fn a_refusal_names_the_path_both_types_and_a_way_out() {
    let check = |old: &str, new: &str, direction, expected: &str| {
        assert_eq!(refusals(old, new, direction), [expected]);
    };
    let items = |kind: &str| field(&format!("['null',{{'type':'array','items':{kind}}}]"));
    check(
        &items("'long'"),
        &items("'int'"),
        Direction::Backward,
        "R.f[]: the new type int can not read the old type long; keep long, or use a union of both (TYPE_MISMATCH)",
    );
    check(
        &field("'int'"),
        &field("['int','null']"),
        Direction::Forward,
        "R.f: the old type int can not read the new type null; keep int, and add a new field for null (TYPE_MISMATCH)",
    );
    check(
        "['null','string']",
        "['null','int']",
        Direction::Backward,
        "the new type [null, int] can not read the old type string; keep string in the union (MISSING_UNION_BRANCH)",
    );
    check(
        &field("'int'"),
        &record(""),
        Direction::Forward,
        "R.f: the old field of type int has no default, and the new schema lacks it; keep the field, or first register it \
         with a 'default' (READER_FIELD_MISSING_DEFAULT_VALUE)",
    );
    check(
        &record(""),
        "{'type':'record','name':'a.S','fields':[]}",
        Direction::Backward,
        "S: the record R is now called a.S; keep the name, or add 'aliases': ['.R'] (NAME_MISMATCH)",
    );
    check(
        "{'type':'enum','name':'E','symbols':['A','B','C']}",
        "{'type':'enum','name':'E','symbols':['B']}",
        Direction::Backward,
        "E: the new enum lacks A, C; keep the symbols, or give the enum a 'default' (MISSING_ENUM_SYMBOLS)",
    );
    check(
        "{'type':'fixed','name':'F','size':1}",
        "{'type':'fixed','name':'F','size':2}",
        Direction::Forward,
        "F: the fixed had 1 bytes, and now has 2; keep the size, or add a new field (FIXED_SIZE_MISMATCH)",
    );
}

#[test]
fn cycles_of_coprime_lengths_end_without_a_deep_stack() {
    let cycle = |length: u32| {
        (0..length).rev().fold("'n0.R'".to_owned(), |inner, at| {
            format!("{{'type':'record','name':'n{at}.R','fields':[{{'name':'f','type':['null',{inner}]}}]}}")
        })
    };
    assert_eq!(refusals(&cycle(7), &cycle(9), Direction::Backward), [""; 0]);
    assert!(refusals(&cycle(63), &cycle(64), Direction::Backward)[0].ends_with("(TOO_COMPLEX)"));
}

#[test]
fn another_scale_or_unit_passes_with_a_warning() {
    let warnings = |old: &str, new: &str| {
        let (old, new) = (field(old), field(&format!("['null',{new}]")));
        assert_eq!(refusals(&old, &new, Direction::Backward), [""; 0]);
        let found = parse(&new).warnings(&parse(&old));
        found
            .iter()
            .map(|it| format!("{}: {}", it.path, it.reason))
            .collect::<Vec<_>>()
    };
    let millis = "{'type':'long','logicalType':'timestamp-millis'}";
    assert_eq!(
        warnings(millis, &millis.replace("millis", "micros")),
        ["R.f: timestamp-millis became timestamp-micros, so every old value is read as another"]
    );
    assert_eq!(warnings(MONEY, &MONEY.replace('2', "3")).len(), 1);
    assert_eq!(warnings(MONEY, &MONEY.replace('6', "9")).len(), 0);
    assert_eq!(warnings("'long'", millis).len(), 0);
}
