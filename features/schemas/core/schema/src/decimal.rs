//! Decimals of any width: two's complement on the wire, and digits in JSON.

/// The widest decimal that is shown as digits. Conversion takes the square of the width.
const MAX_BYTES: usize = 512;
/// The most digits of a decimal, and the highest scale. So many always fit in `MAX_BYTES`.
pub(crate) const MAX_DIGITS: u32 = 1_200;
const BILLION: u64 = 1_000_000_000;

/// Appends the digits of `unscaled / 10^scale`, with all `scale` places. `None` for no bytes, and beyond the limits.
pub(crate) fn write(unscaled: &[u8], scale: u32, out: &mut Vec<u8>) -> Option<()> {
    let negative = *unscaled.first()? >= 0x80;
    if unscaled.len() > MAX_BYTES || scale > MAX_DIGITS {
        return None;
    }
    out.extend(negative.then_some(b'-'));
    let (start, scale) = (out.len(), scale as usize);
    if unscaled.len() <= size_of::<i128>() {
        let number = unscaled
            .iter()
            .fold(-i128::from(negative), |all, it| all << 8 | i128::from(*it));
        serde_json::to_writer(&mut *out, &number.unsigned_abs()).ok()?;
    } else {
        let mut magnitude = unscaled.to_vec();
        if negative {
            negate(&mut magnitude);
        }
        out.extend(digits_of(&magnitude).trim_start_matches('0').bytes());
    }
    let zeros = (start + scale + 1).saturating_sub(out.len());
    out.splice(start..start, std::iter::repeat_n(b'0', zeros));
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
    Some(())
}

/// Whether `unscaled` is known to have more digits than `precision`.
pub(crate) fn exceeds(unscaled: &[u8], precision: u32) -> bool {
    let mut text = Vec::new();
    match write(unscaled, 0, &mut text) {
        Some(()) => text.iter().filter(|it| it.is_ascii_digit()).count() > precision as usize,
        None => !unscaled.is_empty() && precision <= MAX_DIGITS,
    }
}

/// The sign and the digits of `number * 10^scale`, without leading zeros: none for 0.
///
/// `None` if the text is no number, or if the result is no integer or has more than [`MAX_DIGITS`].
pub(crate) fn scaled(number: &str, scale: u32) -> Option<(bool, String)> {
    let unsigned = number.strip_prefix('-').unwrap_or(number);
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let exponent: i32 = exponent.parse().ok()?;
    if whole.is_empty() || !all.bytes().all(|it| it.is_ascii_digit()) {
        return None;
    }
    let digits = all.trim_matches('0');
    if digits.is_empty() {
        return Some((false, String::new()));
    }
    let trailing = all.len() - all.trim_end_matches('0').len();
    let zeros = i64::from(exponent) + i64::from(scale) + i64::try_from(trailing).ok()?
        - i64::try_from(fraction.len()).ok()?;
    let width = digits.len().checked_add(usize::try_from(zeros).ok()?)?;
    (width <= MAX_DIGITS as usize).then(|| (number.starts_with('-'), format!("{digits:0<width$}")))
}

/// The integer that a JSON number is, also if it is spelled `1.0` or `1e3`.
#[must_use]
pub fn integer(number: &str) -> Option<i128> {
    number.parse().ok().or_else(|| {
        let (negative, digits) = scaled(number, 0)?;
        let sign = if negative { "-" } else { "" };
        format!("{sign}0{digits}").parse().ok()
    })
}

/// The shortest two's complement of what [`scaled`] gave, with the highest byte first.
pub(crate) fn unscaled(negative: bool, digits: &str) -> Vec<u8> {
    let mut bytes = vec![0; digits.len() / 2 + 2];
    for digit in digits.bytes() {
        let mut carry = digit - b'0';
        for byte in bytes.iter_mut().rev() {
            [carry, *byte] = (u16::from(*byte) * 10 + u16::from(carry)).to_be_bytes();
        }
    }
    if negative {
        negate(&mut bytes);
    }
    let only_sign = |pair: &&[u8]| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff]);
    bytes.split_off(bytes.windows(2).take_while(only_sign).count())
}

/// The two's complement of `value / 10^from` at the scale `to`.
/// `None` for no bytes, beyond the limits, and if it would be rounded.
pub(crate) fn rescaled(value: &[u8], from: i64, to: u32) -> Option<Vec<u8>> {
    if from == i64::from(to) {
        return Some(value.to_vec());
    }
    let mut text = Vec::new();
    write(value, 0, &mut text)?;
    let text = str::from_utf8(&text).ok()?;
    let shift = i64::from(to).checked_sub(from)?;
    let places = usize::try_from(shift.unsigned_abs()).ok()?;
    let digits = text.trim_start_matches('-');
    let (kept, cut) = digits.split_at(digits.len().saturating_sub(places));
    let magnitude = match shift > 0 {
        true => integer(&format!("{digits}e{shift}"))?,
        false if cut.bytes().any(|it| it != b'0') => return None,
        false => integer(&format!("0{kept}"))?,
    };
    let sign = if text.starts_with('-') { -1 } else { 1 };
    Some((sign * magnitude).to_be_bytes().to_vec())
}

/// The digits of an unsigned number, perhaps behind zeros.
fn digits_of(magnitude: &[u8]) -> String {
    // Groups of nine digits, the lowest first.
    let mut groups: Vec<u64> = Vec::new();
    for byte in magnitude {
        let mut carry = u64::from(*byte);
        for group in &mut groups {
            carry += *group << 8;
            (*group, carry) = (carry % BILLION, carry / BILLION);
        }
        groups.extend((carry > 0).then_some(carry));
    }
    groups.iter().rev().map(|it| format!("{it:09}")).collect()
}

fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
