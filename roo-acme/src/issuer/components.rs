//! Wires up the components that work under one issuer lock. Their caches end with the lock.

use std::sync::Arc;

use tokio::sync::watch;

use crate::cert::inventory::Names;
use crate::config::authority::Authority;
use crate::config::customers::Customers;
use crate::config::settings::Settings;
use crate::issuer::account::Accounts;
use crate::issuer::dns_watch::DnsWatch;
use crate::issuer::failures::FailureRecorder;
use crate::issuer::job::Reconciler;
use crate::issuer::key_policy::KeyPolicy;
use crate::issuer::ledger_cache::LedgerCache;
use crate::issuer::order::OrderRunner;
use crate::issuer::order::authorize::Authorizer;
use crate::issuer::order::challenge_choice::ChallengeChoice;
use crate::issuer::order::dns_records::Dns01Solver;
use crate::issuer::order::intent::OrderPlacer;
use crate::issuer::prober::Prober;
use crate::issuer::renewal_info::RenewalInfo;
use crate::issuer::retire::Retirer;
use crate::issuer::revoke::Revoker;
use crate::issuer::store::FencedStore;
use crate::storage::{Claim, Vault};

/// The components that the issuer loop calls.
pub(crate) struct Components<V> {
    pub(crate) reconciler: Reconciler<V>,
    pub(crate) retirer: Arc<Retirer<V>>,
    pub(crate) accounts: Arc<Accounts<V>>,
    pub(crate) ledgers: Arc<LedgerCache<V>>,
    pub(crate) placer: Arc<OrderPlacer<V>>,
    pub(crate) prober: Arc<Prober<V>>,
    pub(crate) dns_watch: Arc<DnsWatch<V>>,
}

impl<V: Vault> Components<V> {
    pub(crate) fn new(
        vault: Arc<V>,
        authority: &Authority,
        settings: &Settings,
        claim: Claim,
        wanted: watch::Receiver<Names>,
        customers: Option<Arc<dyn Customers>>,
    ) -> Self {
        let authority = Arc::new(authority.clone());
        let keys = Arc::new(KeyPolicy { wanted, default: settings.keys });
        let store = Arc::new(FencedStore::new(vault, claim, settings.clock.clone()));
        let ledgers = Arc::new(LedgerCache::new(store.clone(), authority.clone(), customers.clone()));
        let accounts = Arc::new(Accounts::new(store.clone(), settings.clone()));
        let failures =
            Arc::new(FailureRecorder { store: store.clone(), ledgers: ledgers.clone(), authority: authority.clone() });
        let prober = Arc::new(Prober::new(store.clone(), authority.clone()));
        let runner = Arc::new(order_runner(&failures, &accounts, &prober, &keys, settings));
        let placer = runner.placer.clone();

        let revoker = Revoker {
            store: store.clone(),
            accounts: accounts.clone(),
            authority: authority.clone(),
            settings: settings.clone(),
        };
        let retirer =
            Arc::new(Retirer { store: store.clone(), dns01: runner.dns01.clone(), authority: authority.clone() });
        let renewal_info = RenewalInfo {
            store: store.clone(),
            ledgers: ledgers.clone(),
            accounts: accounts.clone(),
            authority: authority.clone(),
        };

        let reconciler = Reconciler {
            store: store.clone(),
            ledgers: ledgers.clone(),
            failures: failures.clone(),
            runner: runner.clone(),
            customers,
            revoker,
            retirer: retirer.clone(),
            renewal_info,
            prober: prober.clone(),
            keys: keys.clone(),
            authority: authority.clone(),
            order_timeout: settings.order_timeout,
        };

        let dns_watch = Arc::new(DnsWatch { store, prober: prober.clone(), authority });
        Self { reconciler, retirer, accounts, ledgers, placer, prober, dns_watch }
    }
}

/// Builds the components that run an order. They share the store and the ledgers of `failures`.
fn order_runner<V: Vault>(
    failures: &Arc<FailureRecorder<V>>,
    accounts: &Arc<Accounts<V>>,
    prober: &Arc<Prober<V>>,
    keys: &Arc<KeyPolicy>,
    settings: &Settings,
) -> OrderRunner<V> {
    let FailureRecorder { store, ledgers, .. } = &**failures;
    let placer = Arc::new(OrderPlacer::new(store.clone()));
    let dns01 = Arc::new(Dns01Solver { store: store.clone(), ledgers: ledgers.clone() });
    let authorizer = Authorizer { store: store.clone(), dns01: dns01.clone(), order_timeout: settings.order_timeout };
    let choice = ChallengeChoice { store: store.clone(), ledgers: ledgers.clone(), prober: prober.clone() };

    OrderRunner {
        store: store.clone(),
        choice,
        accounts: accounts.clone(),
        placer,
        dns01,
        authorizer,
        failures: failures.clone(),
        keys: keys.clone(),
        order_timeout: settings.order_timeout,
    }
}
