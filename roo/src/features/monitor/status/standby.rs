//! The call by which nodes report on the standbys of routes. It is made only while a route has a standby.

use std::collections::HashMap;
use std::sync::Arc;

use roo_kv::Store;
use roo_proxy::StandbyProblem;
use serde::{Deserialize, Serialize};

use super::node::{IS_IN_CONTAINER, ITEMS_MAX, Question, Rules};
use super::{rule_in, stored_route};
use crate::features::monitor::{Monitor, Selection, calls};
use crate::features::routes::State;
use crate::model::readiness::Problem;

/// The question is a [`Selection`]. The answer lists the rules whose standby is not [`Standby::Ready`].
const TOPIC: &str = "route-standbys/1";
/// Keeps an answer below the size limit of calls.
const RULES_MAX: usize = 2000;

type Answer = Vec<(Arc<str>, Standby)>;

/// Whether a standby would serve the visitors of its route. From the best to the worst.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Standby {
    #[default]
    Ready,
    /// An unhealthy instance of `to` accepts connections, and so still gets the requests.
    Unused,
    /// With the error of its first instance, if that is known.
    Down(Option<Problem>),
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, selection: Selection| async move { own_answer(&monitor, &selection) });
}

fn own_answer(monitor: &Monitor, selection: &Selection) -> Answer {
    let state = monitor.routes.state();
    let rules = match selection {
        // Every rule with a standby is among them.
        Selection::All | Selection::PrefixesAndHosts(..) => Rules::WithProblems,
        Selection::Prefixes(prefixes) => {
            Rules::named(prefixes.iter().flat_map(|prefix| state.under(prefix)).map(|(key, _)| rule_in(key)))
        }
        Selection::Rule(rule) => Rules::named([rule]),
    };
    let rules = monitor.select_rules(selection, &rules);
    let selected = monitor.control.standby_problems(&rules, *IS_IN_CONTAINER).into_iter().take(RULES_MAX);

    let mut answer = Answer::new();
    for (rule, problem) in selected {
        let standby = match problem {
            StandbyProblem::Down(error) => {
                let error = error.filter(|_| answer.len() < ITEMS_MAX);
                Standby::Down(error.map(|(cause, fix)| Problem { cause, fix }))
            }
            _ => Standby::Unused,
        };
        answer.push((rule, standby));
    }
    answer
}

/// The worst that any node sees, for each standby that is not ready.
pub(super) async fn ask(store: &Store, state: &State, question: &Question) -> HashMap<Arc<str>, Standby> {
    let mut worst = HashMap::<Arc<str>, Standby>::new();
    let has_standbys = match &question.rules {
        Rules::Named(names) => {
            names.iter().filter_map(|name| stored_route(state, name)?.route()).any(|route| !route.standby.is_empty())
        }
        Rules::All | Rules::WithProblems => state.summary().has_standbys,
    };
    if !has_standbys {
        return worst;
    }

    let answers = calls::ask_all::<Answer>(store, TOPIC, &question.to_selection(), calls::TIMEOUT).await;
    for (rule, standby) in answers.answered.into_iter().flat_map(|(_, answer)| answer) {
        let known = worst.entry(rule).or_default();
        *known = standby.max(std::mem::take(known));
    }
    worst
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<Selection, Answer>(TOPIC);
    }
}
