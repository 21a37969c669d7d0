//! A plan as the fields of a dry run's response. Each phrase continues a sentence about the route or policy of the call.

use super::commit::LOSSES_MAX;
use crate::api::Rights;
use crate::features::routes::change::Plan;
use crate::features::routes::change::effect::{self, Effect, EntryEffect, Subject, Tense};
use crate::features::routes::protections::Loss;

pub(super) struct DryRun {
    /// What the write would have to confirm, and then `closes`.
    pub(super) weakens: Vec<String>,
    pub(super) closes: Vec<String>,
    /// The protections among `weakens` that the subject itself drops.
    pub(super) loses: Vec<String>,
    /// Whole sentences about what is lost without a confirmation.
    pub(super) notes: Vec<String>,
}

impl DryRun {
    pub(super) fn of(plan: &Plan, subject: &Subject, rights: &Rights) -> Self {
        let may_read = |key: &roo_kv::Key| rights.may_read(key.as_str());
        let phrases = |effects: &[EntryEffect]| -> Vec<String> {
            let shown = effects.iter().filter(|effect| effect.is_shown(may_read));
            shown.take(LOSSES_MAX).map(|effect| phrase(effect, subject)).collect()
        };

        let mut weakens = phrases(&plan.losses);
        if plan.losses.iter().any(|loss| !loss.is_shown(may_read)) {
            weakens.push("drops a protection that this token may not read".to_owned());
        }
        let closes = phrases(&plan.closed);
        weakens.extend_from_slice(&closes);

        let own = plan.losses.iter().filter(|loss| loss.subject == *subject && loss.is_shown(may_read));
        let loses = own.filter_map(dropped).collect();
        Self { weakens, closes, loses, notes: effect::sentences(&plan.notes, Tense::Planned, may_read) }
    }
}

fn phrase(effect: &EntryEffect, subject: &Subject) -> String {
    let phrase = effect.phrase(Tense::Planned);
    if effect.subject == *subject { phrase } else { format!("affects the {}, which {phrase}", effect.subject) }
}

fn dropped(loss: &EntryEffect) -> Option<String> {
    match (&loss.effect, &loss.requests) {
        (Effect::Lost(Loss::Dropped(_, what)), None) => Some(what.clone()),
        _ => None,
    }
}
