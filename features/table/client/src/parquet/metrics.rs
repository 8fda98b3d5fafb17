//! What a manifest says of a file's columns, from the statistics of its row groups.
//!
//! A wrong bound hides rows from a query, and a missing one only costs a read. So in doubt there is none.

use chronik_table::from_twos_complement;
use chronik_table::iceberg::{Binary, Metrics, Pair};
use parquet::basic::ConvertedType;
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::statistics::{Statistics, ValueStatistics};

/// Only the oldest columns have metrics, as in Java, so that the manifests of a wide table stay small.
const MAX_COLUMNS: usize = 100;
/// A string is not cut if no shorter one is greater.
const MAX_BOUND_BYTES: usize = 2048;

/// All bounds of one column are of one kind.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Bound<'a> {
    Boolean(bool),
    Int(i32),
    Long(i64),
    Decimal(i128),
    Bytes(&'a [u8]),
}

pub(super) fn of(groups: &[RowGroupMetaData]) -> Metrics {
    let starts = groups
        .iter()
        .map(|it| it.column(0).byte_range().0.cast_signed());
    let mut metrics = Metrics {
        split_offsets: Some(starts.collect()),
        ..Metrics::default()
    };
    let columns = groups
        .iter()
        .take(1)
        .flat_map(|it| it.schema_descr().columns())
        .enumerate();
    let outside_lists = columns.filter(|it| it.1.max_rep_level() == 0);
    let mut columns =
        Vec::from_iter(outside_lists.map(|(index, it)| (it.get_basic_info().id(), index)));
    columns.sort_unstable();
    for (id, index) in columns.into_iter().take(MAX_COLUMNS) {
        let chunks = groups.iter().map(|it| it.column(index));
        let nulls = |chunk: &ColumnChunkMetaData| chunk.statistics()?.null_count_opt();
        let values = |chunk: &ColumnChunkMetaData| u64::try_from(chunk.num_values()).ok();
        put(
            &mut metrics.value_counts,
            id,
            chunks.clone().map(values).sum(),
        );
        put(
            &mut metrics.null_value_counts,
            id,
            chunks.clone().map(nulls).sum(),
        );

        let all: Option<Vec<_>> = chunks
            .filter(|it| nulls(it) != values(it))
            .map(bounds)
            .collect();
        let (lower, upper): (Vec<_>, Vec<_>) = all.into_iter().flatten().unzip();
        put(
            &mut metrics.lower_bounds,
            id,
            lower.iter().min().map(Bound::to_binary),
        );
        put(
            &mut metrics.upper_bounds,
            id,
            upper.iter().max().map(Bound::to_binary),
        );
    }
    metrics
}

fn put<T>(figures: &mut Option<Vec<Pair<T>>>, key: i32, value: Option<T>) {
    figures
        .get_or_insert_default()
        .extend(value.map(|value| Pair { key, value }));
}

fn bounds(chunk: &ColumnChunkMetaData) -> Option<(Bound<'_>, Bound<'_>)> {
    let is_decimal = chunk.column_descr().converted_type() == ConvertedType::DECIMAL;
    match chunk.statistics()? {
        Statistics::Int32(it) if is_decimal => both(it, |it| Some(Bound::Decimal((*it).into()))),
        Statistics::Int64(it) if is_decimal => both(it, |it| Some(Bound::Decimal((*it).into()))),
        Statistics::FixedLenByteArray(it) if is_decimal => {
            both(it, |it| from_twos_complement(it.data()).map(Bound::Decimal))
        }
        Statistics::Boolean(it) => both(it, |it| Some(Bound::Boolean(*it))),
        Statistics::Int32(it) => both(it, |it| Some(Bound::Int(*it))),
        Statistics::Int64(it) => both(it, |it| Some(Bound::Long(*it))),
        Statistics::ByteArray(it) => both(it, |it| {
            (it.len() <= MAX_BOUND_BYTES).then(|| Bound::Bytes(it.data()))
        }),
        Statistics::FixedLenByteArray(_)
        | Statistics::Float(_)
        | Statistics::Double(_)
        | Statistics::Int96(_) => None,
    }
}

fn both<'a, T>(
    statistics: &'a ValueStatistics<T>,
    bound: impl Fn(&'a T) -> Option<Bound<'a>>,
) -> Option<(Bound<'a>, Bound<'a>)> {
    bound(statistics.min_opt()?).zip(bound(statistics.max_opt()?))
}

impl Bound<'_> {
    /// As appendix D of the specification has it.
    fn to_binary(&self) -> Binary {
        match *self {
            Self::Boolean(it) => Binary::of([u8::from(it)]),
            Self::Int(it) => Binary::of(it.to_le_bytes()),
            Self::Long(it) => Binary::of(it.to_le_bytes()),
            Self::Decimal(it) => {
                let spare_bits = it.leading_zeros().max(it.leading_ones()) - 1;
                Binary::of(&it.to_be_bytes()[spare_bits as usize / 8..])
            }
            Self::Bytes(it) => Binary::of(it),
        }
    }
}
