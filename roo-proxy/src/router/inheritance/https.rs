//! Keeps plain HTTP from serving what HTTPS protects or hides.
//!
//! The HTTPS rules of the host decide, for each request. The HTTP rule `/` has only a destination, and over HTTPS `/admin`
//! needs a password, and `\.log$` gets 404:
//! - `/admin` is redirected to HTTPS.
//! - `/debug.log` gets that 404, if both schemes have the same application.
//! - `/` is served.

use std::sync::Arc;

use ipnet::IpNet;
use roo_route::{Restrictions, Route};

use super::{Heir, Reach};
use crate::net::client_address::ClientAddress;
use crate::router::Entry;
use crate::router::admitted_by::AdmittedBy;
use crate::router::choice::{Choice, Member};
use crate::router::conditions::{MatchInput, PathComparison, client_lists, tests_client, tests_path};
use crate::router::index::Index;
use crate::router::rewrite::rewritten;
use crate::router::spelling::{any_reading, folded};

/// The node's address lists and its table of countries.
pub(crate) trait NamedLists {
    /// Whether one of these `lists` of `route` refuses the client.
    fn refuse(&self, client: ClientAddress, route: &Route, lists: Restrictions) -> bool;
}

/// Why an HTTP rule does not serve a request. Each variant has the HTTPS rule that is the reason.
#[derive(Clone, Copy)]
pub(crate) enum OnlyHttps<'a> {
    Redirect(&'a Arc<Entry>),
    /// That rule's fixed error answers.
    Hidden(&'a Arc<Entry>),
}

/// A request over HTTP, and the rule that would serve it.
pub(in crate::router) struct HttpRequest<'a> {
    https: &'a Index,
    choice: &'a Choice,
    entry: &'a Entry,
    member: &'a Member,
    heir: &'a Heir,
    /// Without it, address lists and countries refuse no client.
    named_lists: Option<&'a dyn NamedLists>,
}

impl Index {
    /// Whether `entry`, a rule of `choice`, must leave a request to HTTPS.
    #[inline]
    pub(crate) fn over_http<'a>(
        &'a self,
        choice: &'a Choice,
        entry: &'a Entry,
        facts: &MatchInput<'_>,
        named_lists: Option<&'a dyn NamedLists>,
    ) -> Option<OnlyHttps<'a>> {
        self.http_request(choice, entry, named_lists)?.judge(facts)
    }

    /// `None` if no HTTPS rule concerns the requests of `entry`.
    #[inline]
    pub(in crate::router) fn http_request<'a>(
        &'a self,
        choice: &'a Choice,
        entry: &'a Entry,
        named_lists: Option<&'a dyn NamedLists>,
    ) -> Option<HttpRequest<'a>> {
        let https = self.https.as_ref()?;
        let member = choice.members.iter().find(|member| member.entry.origin == entry.origin)?;
        let heir = member.rule.heir()?;

        let is_wildcard = https.origin().host != entry.key.as_ref()?.origin.host;
        (heir.reach == Reach::All || !is_wildcard).then(|| HttpRequest {
            https: https.index(),
            choice,
            entry,
            member,
            heir,
            named_lists,
        })
    }
}

impl<'a> HttpRequest<'a> {
    fn judge(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        self.by_requested_path(facts)
            .or_else(|| self.by_changed_path(facts))
            .or_else(|| self.by_application(facts))
            .or_else(|| self.as_stranger(facts))
    }

    fn by_requested_path(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let Some(place) = self.https.find(facts) else {
            return self.by_spelling(facts).or_else(|| self.by_listed_clients(facts));
        };
        match self.https.admit(place, facts, None) {
            Ok(version) => self.by_choice(version, facts),
            // HTTPS refuses this spelling, or adds its final slash.
            Err(guarded) => Some(OnlyHttps::Redirect(&guarded.members[0].entry)),
        }
    }

    /// HTTPS has no rule for `//admin`, but the application may read it as `/admin`.
    fn by_spelling(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let mut found = None;
        let is_ambiguous = any_reading(facts.target.path, |path| {
            found = self.https.first_possible(path, facts, |other| {
                other.test(facts, path, PathComparison::Possibly).is_ok()
                    && (other.heirs.is_some() || self.by_choice(other, &facts.with_path(path)).is_some())
            });
            found.is_some()
        });
        is_ambiguous.then(|| OnlyHttps::Redirect(&self.https.choices[found.unwrap_or_default()].members[0].entry))
    }

    /// HTTPS has no rule for this client, but serves the same application to those in a `match.clients`.
    fn by_listed_clients(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        if self.heir.reach != Reach::All || self.entry.route.has_login() || AdmittedBy::is_address(self.entry, facts) {
            return None;
        }

        let path = facts.target.canonical();
        let takes_from = |choice: &Choice, network: &IpNet| {
            let client = || Some(ClientAddress { ip: network.network(), is_relay: false, visitor: None });
            choice.may_take(&facts.with_client(&client), &path, &folded(&path))
        };
        let choice = self.https.choices.iter().find(|choice| {
            let lists = choice.conditions().map(|conditions| client_lists(conditions, false)).unwrap_or_default();
            lists.into_iter().filter_map(<[IpNet]>::first).any(|network| takes_from(choice, network))
                && choice.serves()
                && choice.shares_backend_with(self.choice)
        });
        Some(OnlyHttps::Redirect(&choice?.members[0].entry))
    }

    /// The HTTP rule may strip or rewrite a path to one that HTTPS protects in the same application.
    fn by_changed_path(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let settings = self.entry.route.settings();
        if !settings.changes_path() {
            return None;
        }

        // If HTTPS changes the path in the same way, its own guards have checked the result.
        let changed = rewritten(self.entry, &facts.request.path).ok()??;
        let twin = self.https.find(facts).map(|place| &self.https.choices[place].members[0].entry);
        if twin.is_some_and(|twin| rewritten(twin, &facts.request.path).is_ok_and(|it| it.as_ref() == Some(&changed))) {
            return None;
        }

        let facts = facts.with_target(&changed);
        let serving = self.https.find_where(&facts, Choice::serves)?;
        self.https.choices[serving].shares_backend_with(self.choice).then(|| self.by_requested_path(&facts))?
    }

    /// HTTPS may give the request to another application, or to none. Then the rule that leads to this application counts:
    /// `/` for a public `/hooks` of another service, or an `/app` that strips its prefix.
    fn by_application(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let is_same = |choice: &Choice| choice.serves() && choice.shares_backend_with(self.choice);
        if self.https.find_where(facts, Choice::serves).is_some_and(|first| is_same(&self.https.choices[first])) {
            return None;
        }

        if let Some(place) = self.https.find_where(facts, is_same) {
            return self.by_protection(self.version_at(place, facts), facts);
        }

        // An HTTP rule with a path of its own publishes the application there on purpose.
        let owners = self.https.upstream_guards.owners_of_destinations(self.entry);
        owners
            .filter(|_| self.choice.prefix.is_root())
            .find_map(|place| self.by_protection(&self.https.choices[place], facts))
    }

    /// What the HTTPS choice at `place` asks of the request, if no refusal takes it.
    fn version_at(&self, place: usize, facts: &MatchInput<'_>) -> &'a Choice {
        self.https.without_refusals(place, facts).version(|exceptions| facts.is_excepted_by(exceptions))
    }

    /// A client on the LAN may pass over HTTPS only because of its address, by an exception or by a rule of its own.
    fn as_stranger(&self, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        if AdmittedBy::is_address(self.entry, facts) {
            return None;
        }

        let stranger = facts.of_stranger();
        let version = self.https.admit(self.https.find(&stranger)?, &stranger, None).ok()?;
        let refuses = |member: &&Member| {
            let theirs = &member.entry.route;
            theirs.restrictions().intersects(Restrictions::PRIVATE) && !self.entry.route.has_login()
                || refuses_by_address(theirs) && self.heir.reach == Reach::All
        };
        version.members.iter().find(refuses).map(|member| OnlyHttps::Redirect(&member.entry))
    }

    /// For another path of the file that the request has found, such as `/pay.html` for `/pay`.
    pub(in crate::router) fn by_alias(
        &self,
        requested: &MatchInput<'_>,
        alias: &MatchInput<'_>,
    ) -> Option<OnlyHttps<'a>> {
        let place = self.https.find(alias)?;
        let other = self.https.serving(place, alias);
        // That rule would have taken the request too, so HTTPS has an exception for the request on purpose.
        if other.miss(requested).is_none() && self.https.find(requested) != Some(place) {
            return None;
        }
        self.by_choice(other.version(|exceptions| alias.is_excepted_by(exceptions)), alias)
    }

    fn by_choice(&self, choice: &'a Choice, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let own = self.by_protection(choice, facts);
        if own.is_some() || choice.serves() {
            return own;
        }

        // HTTPS answers by itself, but HTTP would reach the application. So the rule of that application counts too.
        let behind = self.https.find_where(facts, Choice::serves).map(|place| self.version_at(place, facts));
        behind.and_then(|behind| self.by_protection(behind, facts)).or_else(|| self.by_fixed_error(choice, facts))
    }

    fn by_protection(&self, choice: &'a Choice, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let member = choice.members.iter().find(|member| self.lacks_protection_of(member, facts))?;
        Some(OnlyHttps::Redirect(&member.entry))
    }

    /// An HTTP rule for listed addresses is exempt, as when it serves the LAN a `/metrics` that HTTPS hides.
    fn by_fixed_error(&self, choice: &'a Choice, facts: &MatchInput<'_>) -> Option<OnlyHttps<'a>> {
        let first = &choice.members[0].entry;
        if !first.is_block() || self.heir.reach != Reach::All || AdmittedBy::is_address(self.entry, facts) {
            return None;
        }

        if refuses_by_address(&first.route) {
            return Some(OnlyHttps::Redirect(first));
        }
        self.serves_hidden(choice, facts).then_some(OnlyHttps::Hidden(first))
    }

    fn lacks_protection_of(&self, member: &Member, facts: &MatchInput<'_>) -> bool {
        let own = self.entry.route.restrictions();
        let theirs = &member.entry.route;
        let lacking = theirs.restrictions() - own;

        let needs_certificate =
            self.heir.reach == Reach::All && theirs.client_tls.ca.is_some() && !theirs.client_tls.optional;
        let needs_address =
            lacking.intersects(Restrictions::LISTED_ADDRESS) && !AdmittedBy::is_address(self.entry, facts);
        let may_be_protected = member.may_hide_protection() && !own.refuses_strangers();
        // Only the HTTPS rule can tell whether the file or the script of an excepted path is excepted too.
        let has_exception = self.entry.route.file_source().is_some()
            && member.entry.lifted.iter().any(|theirs| theirs.is_guard && !self.entry.lifted.contains(theirs));

        // A policy with `hosts` covers both schemes, so it does not replace what the HTTPS rule adds to it.
        let by_host = own - self.heir.own_restrictions(self.entry);
        let adds_to_policy = !self.member.access.is_as_strict_in(&member.access, by_host & Restrictions::PRIVATE);

        lacking.contains(Restrictions::AUTH)
            || adds_to_policy
            || needs_certificate
            || needs_address
            || may_be_protected
            || has_exception
            || self.refuses_client(theirs, ((lacking | by_host) & theirs.restrictions()) - Restrictions::PRIVATE, facts)
    }

    /// A deny list or a list of countries concerns only the clients that it refuses.
    fn refuses_client(&self, theirs: &Route, lists: Restrictions, facts: &MatchInput<'_>) -> bool {
        if lists.is_empty() {
            return false;
        }
        let Some(client) = (facts.client)() else { return false };

        let denied = &theirs.settings().deny_clients;
        if lists.contains(Restrictions::DENY_CLIENTS) && denied.iter().any(|network| network.contains(&client.ip)) {
            return true;
        }

        self.named_lists.is_some_and(|named_lists| named_lists.refuse(client, theirs, lists))
    }

    /// Whether the HTTP rule has the application that `block` hides. A rule for the hidden path itself serves it on purpose.
    fn serves_hidden(&self, block: &Choice, facts: &MatchInput<'_>) -> bool {
        let names_path = !block.prefix.is_root() || block.conditions().is_some_and(tests_path);
        let hidden = self.https.find_where(facts, Choice::serves);
        hidden.is_some_and(|place| self.https.choices[place].shares_backend_with(self.choice))
            && !(names_path && block.matches_prefix_of(self.choice, facts))
    }
}

pub(super) fn refuses_by_address(route: &Route) -> bool {
    route.is_block() && route.settings().matching.as_ref().is_some_and(tests_client)
}
