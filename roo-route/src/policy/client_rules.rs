//! The values of `allow_countries`, `deny_countries`, `allow_lists` and `deny_lists`.

use crate::input::{Input, Result};
use crate::parsed::Parsed;

/// ISO 3166-1, Kosovo, and the code for addresses without a country. A misspelled code in a deny list would deny nobody.
const COUNTRIES: &str = "\
    AD AE AF AG AI AL AM AO AQ AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BV BW BY BZ \
    CA CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO \
    FR GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GS GT GU GW GY HK HM HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE \
    JM JO JP KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO \
    MP MQ MR MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PN PR PS PT PW \
    PY QA RE RO RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX SY SZ TC TD TF TG TH TJ TK TL TM \
    TN TO TR TT TV TW TZ UA UG UM US UY UZ VA VC VE VG VI VN VU WF WS YE YT ZA ZM ZW XK XX";

pub(crate) fn country(input: &Input<'_>) -> Result<Parsed> {
    let code = input.text()?.trim().to_ascii_uppercase();
    if COUNTRIES.split(' ').any(|known| known == code) {
        return Ok(code.into());
    }
    Err(input.error("write a two-letter ISO 3166-1 code such as DE or GB, or XX for addresses without a country"))
}

pub(crate) fn list_name(input: &Input<'_>) -> Result<Parsed> {
    let name = input.text()?.trim().to_ascii_lowercase();
    if (1..=64).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Ok(name.into());
    }
    Err(input.error("write the name of a list, and give the nodes its URL with --address-lists NAME=URL"))
}
