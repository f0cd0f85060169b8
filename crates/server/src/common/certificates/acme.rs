//! ACME (RFC 8555): the server obtains and renews its own certificate. It proves that it controls
//! the domains with TLS-ALPN-01 (RFC 8737), on its own port.
//!
//! ```text
//! due? ─► order ─► a challenge for each domain ─► TLS server answers them ─► certificate
//!  ▲                                                                             │
//!  └── after a failure: retry later, the old one stays ◄── one file, replaced atomically
//! ```
//! The new certificate is loaded from its file, like one that an external tool has renewed.
//!
//! TLS-ALPN-01 needs neither a second port nor access to DNS. `rustls-acme` would add a second
//! async runtime and HTTP client, and a full X.509 parser more than ten crates for three fields.

mod account;
mod answers;
mod http;
mod plan;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use derive_more::Display;
use headwater_core::ids::WallTime;
use headwater_engine::clock::{Clock as _, SystemClock};
use headwater_os::random;
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error, Identifier,
    NewOrder, Order, OrderStatus, RetryPolicy,
};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio_rustls::rustls::client::verify_server_name;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, DnsName, ServerName};
use tokio_rustls::rustls::server::ParsedCertificate;

use self::answers::Answers;
use self::plan::{PendingOrder, Plan};
use super::x509::{self, Validity};
use super::{ActiveTls, BadCertificate, Tls, bad, file_store};
use crate::common::metrics::Certificate;

/// The name of the ALPN protocol that validates domains.
pub(crate) const PROTOCOL: &[u8] = b"acme-tls/1";

/// How long to wait after the first failure. The time doubles with each further one.
const PAUSE: Duration = Duration::from_mins(2);

/// The longest wait after a failure.
const PAUSE_MAX: Duration = Duration::from_hours(1);

/// The longest wait after an early renewal. The wait doubles with each one in a row, since a CA
/// that always asks for a renewal would otherwise get an endless series of orders.
const EARLY_RENEWAL_PAUSE_MAX: Duration = Duration::from_hours(24);

/// The longest interval between checks whether a renewal is due, since the clock may jump.
const CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// A renewal is due when one third of the certificate's lifetime is left. Waits after failures
/// never exceed a tenth of the lifetime.
const LEFT_AT_RENEWAL: u32 = 3;
const PAUSES_A_LIFE: u32 = 10;

/// How often the CA is asked for renewal information, if it does not say so itself.
const ADVICE_EVERY: Duration = Duration::from_hours(6);
const ADVICE_EVERY_MAX: Duration = Duration::from_hours(24);

/// How long the CA may take to validate the domains, and again to issue the certificate.
const ORDER_RETRY: RetryPolicy = RetryPolicy::new().timeout(Duration::from_mins(2));

/// The ACME settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acme {
    /// The domains of the certificate, at least one.
    pub domains: Vec<Domain>,
    /// Contact addresses for notices of the CA. Each attempt updates them in the account.
    pub contacts: Vec<String>,
    /// The URL of the ACME directory.
    pub directory: String,
    /// The CA certificates for the connection to the directory, in PEM format. `None` uses those
    /// that browsers trust.
    pub directory_ca: Option<PathBuf>,
}

/// A host name in lower case.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub struct Domain(String);

impl Domain {
    /// Parses a host name. IP addresses and wildcards are refused, since TLS-ALPN-01 cannot
    /// validate them here.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match DnsName::try_from(text.trim()) {
            Ok(name) => Ok(Self(name.to_lowercase_owned().as_ref().to_owned())),
            Err(_) => Err("expected a host name, like streams.example.com"),
        }
    }
}

impl Acme {
    /// The file in `folder` with the certificate and its key. Each ACME directory has its own
    /// subfolder, so that a test certificate is never used as a real one.
    pub fn file(&self, folder: &Path) -> PathBuf {
        let directory = self.directory.split_once("://").map_or(&*self.directory, |(_, rest)| rest);
        let plain = |c: char| if c.is_ascii_alphanumeric() || "-.".contains(c) { c } else { '_' };
        let name = self.domains.first().map_or("none", |domain| &domain.0);
        folder.join(directory.chars().map(plain).collect::<String>()).join(format!("{name}.pem"))
    }
}

/// Renews the certificate on a thread of its own, so that waiting does not delay anything, not even
/// the end of the process.
pub(super) struct Renewer {
    acme: Acme,
    files: Tls,
    /// The file with the certificate and its key.
    file: PathBuf,
    http: http::AcmeHttp,
    runtime: Runtime,
    shown: watch::Sender<ActiveTls>,
    counts: Arc<Certificate>,
    clock: SystemClock,
}

impl Renewer {
    /// Starts the thread. It ends when the sender is dropped, and tries at once after each message.
    pub(super) fn start(
        acme: Acme,
        files: &Tls,
        shown: watch::Sender<ActiveTls>,
        counts: Arc<Certificate>,
    ) -> Result<mpsc::Sender<()>, BadCertificate> {
        let file = &files.certificate;
        let folder = file.parent().unwrap_or(Path::new("."));
        file_store::make_folder(folder)
            .map_err(|error| bad(folder, format!("cannot be created: {error}")))?;
        let trusted = acme.directory_ca.as_deref().map(super::certificates).transpose()?;
        let refused = |error: std::io::Error| bad(file, format!("cannot be renewed: {error}"));
        let http = http::AcmeHttp::new(trusted).map_err(refused)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        let runtime = runtime.map_err(refused)?;
        let (ask, asked) = mpsc::channel();
        let thread = thread::Builder::new().name("acme".to_owned());
        let clock = SystemClock::new();
        let (file, files) = (file.clone(), files.clone());
        let renewer = Self { acme, files, file, http, runtime, shown, counts, clock };
        let _runs = thread.spawn(move || renewer.run(&asked)).map_err(refused)?;
        Ok(ask)
    }

    fn run(self, asked: &mpsc::Receiver<()>) {
        let mut plan = Plan::load(&self.file);
        let mut advice = Advice::default();
        loop {
            let now = self.clock.wall();
            let good = self.good();
            let due = good.as_ref().map_or(Duration::ZERO, |good| until_renewal(good, time(now)));
            let advised = if due.is_zero() { due } else { self.advised(&mut advice, time(now)) };
            let due = due.min(advised);
            let wait = due.max(plan.pause(now));
            if !wait.is_zero() {
                let ask_in = advice.ask_at.and_then(|at| at.duration_since(time(now)).ok());
                let check_in = ask_in.unwrap_or(CHECK_INTERVAL).min(CHECK_INTERVAL);
                match asked.recv_timeout(wait.min(check_in)) {
                    Ok(()) => {
                        // Several requests at a time lead to one attempt.
                        while asked.try_recv().is_ok() {}
                        plan.cancel_backoff();
                    }
                    Err(mpsc::RecvTimeoutError::Timeout) => {}
                    Err(mpsc::RecvTimeoutError::Disconnected) => return,
                }
                continue;
            }
            let directory = &self.acme.directory;
            tracing::info!(directory, "requesting a certificate");
            let _of_earlier_answers = self.http.refused_for();
            let obtain = AssertUnwindSafe(|| self.runtime.block_on(self.obtain(&mut plan)));
            let panicked = |_| Err(Error::Str("the attempt has panicked"));
            let obtained = catch_unwind(obtain).unwrap_or_else(panicked);
            self.shown.send_modify(|shown| shown.challenge = None);
            if obtained.is_ok() {
                advice = Advice::default();
                let is_early = good.is_some_and(|old| is_young(&old, time(now)));
                plan.early_renewals =
                    if is_early { plan.early_renewals.saturating_add(1) } else { 0 };
            }
            self.note(obtained, &mut plan);
            if let Err(error) = plan.save() {
                tracing::warn!(%error, "cannot save the state of the certificate order");
            }
        }
    }

    /// Counts and logs the result of an attempt, and plans the next one.
    fn note(&self, obtained: Result<(), Error>, plan: &mut Plan) {
        let (now, good) = (self.clock.wall(), self.good());
        // Even after a success, since the new certificate may be unusable.
        let pause = pause_after(plan.failures, good.as_ref());
        let refused = self.http.refused_for();
        match obtained {
            Ok(()) => {
                plan.failures = 0;
                self.counts.obtained.add(1);
                tracing::info!(file = %self.file.display(), "obtained a certificate");
                let over = good.filter(|good| until_renewal(good, time(now)).is_zero());
                let pause = pause.max(pause_after_renewals(plan.early_renewals, good.as_ref()));
                let pause = over.map_or(pause, |good| {
                    tracing::error!(
                        "the new certificate is due already: the clock of this machine is wrong"
                    );
                    good.life() / LEFT_AT_RENEWAL * (LEFT_AT_RENEWAL - 1)
                });
                plan.ended(now, pause, None);
            }
            Err(error) => {
                plan.failures += 1;
                self.counts.failed.add(1);
                plan.ended(now, pause, refused);
                let again_in = plan.pause(now).as_secs();
                tracing::error!(%error, again_in, "cannot obtain a certificate");
            }
        }
    }

    /// How long the certificate should stay according to the CA (ARI, RFC 9773). The CA may have to
    /// revoke many certificates within days. It is asked as often as it requests.
    fn advised(&self, advice: &mut Advice, now: SystemTime) -> Duration {
        if advice.ask_at.is_none_or(|at| at <= now) {
            let ask = AssertUnwindSafe(|| self.runtime.block_on(self.renewal_info()));
            let panicked = |_| Err(Error::Str("the request for renewal information has panicked"));
            advice.note(catch_unwind(ask).unwrap_or_else(panicked), now);
        }
        advice.renew_at.map_or(Duration::MAX, |at| at.duration_since(now).unwrap_or_default())
    }

    /// A random time within the renewal window of the CA, and when to ask again.
    async fn renewal_info(&self) -> Result<(SystemTime, Duration), Error> {
        let id = self.identifier().ok_or(Error::Str("there is no certificate to ask about"))?;
        let account = account::open(&self.acme, &self.file, &self.http).await?;
        let (info, again_in) = account.renewal_info(&id).await?;
        let (start, end) = (info.suggested_window.start, info.suggested_window.end);
        let (start, end) = (SystemTime::from(start), SystemTime::from(end));
        if end <= start {
            return Err(Error::Str("the renewal window does not end after its start"));
        }
        // Randomized, so that not all servers renew at once.
        let part = u32::try_from(random::number() % 1000).unwrap_or(0);
        Ok((start + end.duration_since(start).unwrap_or_default() / 1000 * part, again_in))
    }

    /// The name of the current certificate at the CA (RFC 9773 §4.1).
    fn identifier(&self) -> Option<CertificateIdentifier<'static>> {
        x509::identifier(&CertificateDer::from_pem_file(&self.file).ok()?).ok()
    }

    /// The validity of the current certificate, if it covers all configured domains.
    fn good(&self) -> Option<Validity> {
        let certificate = CertificateDer::from_pem_file(&self.file).ok()?;
        let parsed = ParsedCertificate::try_from(&certificate).ok()?;
        let is_named = |domain: &Domain| {
            let name = ServerName::try_from(&*domain.0);
            name.is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
        };
        let validity = Validity::of(&certificate).ok()?;
        self.acme.domains.iter().all(is_named).then_some(validity)
    }

    /// Obtains a certificate and writes it to the file.
    async fn obtain(&self, plan: &mut Plan) -> Result<(), Error> {
        let account = account::open(&self.acme, &self.file, &self.http).await?;
        let (mut order, pending) = self.order(&account, plan).await?;
        let chain = self.follow(&mut order, &pending).await;
        // An order that was refused stays refused, unless the CA is only busy.
        let is_refused = matches!(&chain, Err(Error::Api(problem))
            if problem.status.is_some_and(|status| (400..500).contains(&status) && status != 429));
        if is_refused || order.state().status == OrderStatus::Invalid {
            plan.order = None;
        }
        let pem = pending.key + &chain?;
        if let Err(error) = file_store::write(&self.file, &pem) {
            // The certificate is valid all the same, and the same order returns it again.
            match super::from_pem(&self.files, pem.as_bytes()) {
                Ok(config) => {
                    let until = config.until;
                    self.shown.send_modify(|shown| shown.config = Some(Arc::new(config)));
                    self.counts.is_good_until(until);
                }
                Err(error) => tracing::warn!(%error, "cannot use the new certificate"),
            }
            return Err(Error::Other(format!("the certificate cannot be written: {error}").into()));
        }
        plan.order = None;
        Ok(())
    }

    /// The current order, or a new one. Its key is saved before the order is created.
    async fn order(
        &self,
        account: &Account,
        plan: &mut Plan,
    ) -> Result<(Order, PendingOrder), Error> {
        let kept = |error: std::io::Error| Error::Other(error.into());
        let now = self.clock.wall();
        if let Some(pending) = plan.order.take()
            && pending.is_for(&self.acme.domains, now)
            && let Some(url) = pending.url.clone()
        {
            plan.order = Some(pending.clone());
            match account.order(url).await {
                Ok(mut order) => {
                    if order.state().status != OrderStatus::Invalid {
                        return Ok((order, pending));
                    }
                }
                // The order has expired, or belongs to another account.
                Err(Error::Api(_)) => {}
                Err(error) => return Err(error),
            }
        }
        let mut pending = PendingOrder::new(&self.acme.domains, now)
            .map_err(|error| Error::Other(error.into()))?;
        plan.order = Some(pending.clone());
        plan.save().map_err(kept)?;
        let order = self.new_order(account).await?;
        pending.url = Some(order.url().to_owned());
        plan.order = Some(pending.clone());
        plan.save().map_err(kept)?;
        Ok((order, pending))
    }

    /// Creates an order that names the certificate that it replaces (RFC 9773 §5), which exempts it
    /// from the rate limits of some CAs. If the CA does not accept that, orders without the name.
    async fn new_order(&self, account: &Account) -> Result<Order, Error> {
        let names: Vec<Identifier> =
            self.acme.domains.iter().map(|domain| Identifier::Dns(domain.0.clone())).collect();
        if let Some(current) = self.identifier() {
            match account.new_order(&NewOrder::new(&names).replaces(current)).await {
                Err(Error::Unsupported(_)) => {}
                // For example, another account or an abandoned order has the certificate.
                Err(error) if !is_temporary(&error) => {
                    tracing::info!(%error, "ordering again without naming the old certificate");
                }
                result => return result,
            }
        }
        account.new_order(&NewOrder::new(&names)).await
    }

    /// Continues an order in any state until the certificate is issued.
    async fn follow(&self, order: &mut Order, pending: &PendingOrder) -> Result<String, Error> {
        if order.state().status == OrderStatus::Pending {
            self.answer(order).await?;
            if order.poll_ready(&ORDER_RETRY).await? == OrderStatus::Invalid {
                return Err(why_invalid(order).await);
            }
        }
        if order.state().status == OrderStatus::Ready {
            let request = pending.request();
            order.finalize_csr(&request.map_err(|error| Error::Other(error.into()))?).await?;
        }
        order.poll_certificate(&ORDER_RETRY).await
    }

    /// Answers the challenge of each domain, and asks the CA to validate it.
    async fn answer(&self, order: &mut Order) -> Result<(), Error> {
        let mut answers = Answers::default();
        let mut all = order.authorizations();
        while let Some(authorization) = all.next().await {
            let mut authorization = authorization?;
            // A domain that was validated recently need not be validated again.
            if authorization.status == AuthorizationStatus::Pending {
                let challenge = authorization.challenge(ChallengeType::TlsAlpn01);
                let challenge = challenge.ok_or(Error::Unsupported("tls-alpn-01"))?;
                let name = challenge.identifier().to_string();
                answers.add(name, challenge.key_authorization().digest().as_ref())?;
            }
        }
        let challenge = Some(answers.into_config()?);
        self.shown.send_modify(|shown| shown.challenge = challenge);
        let mut all = order.authorizations();
        while let Some(authorization) = all.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending
                && let Some(mut challenge) = authorization.challenge(ChallengeType::TlsAlpn01)
            {
                challenge.set_ready().await?;
            }
        }
        Ok(())
    }
}

/// The renewal information of the CA.
#[derive(Debug, Default)]
struct Advice {
    renew_at: Option<SystemTime>,
    /// When to ask again.
    ask_at: Option<SystemTime>,
    /// The temporary errors since the last answer.
    failures: u32,
}

impl Advice {
    /// Records a result of [`Renewer::renewal_info`], and plans the next request (RFC 9773 §4.3).
    fn note(&mut self, answer: Result<(SystemTime, Duration), Error>, now: SystemTime) {
        let again_in = match answer {
            Ok((renew_at, again_in)) => {
                self.renew_at = Some(renew_at);
                self.failures = 0;
                again_in.clamp(PAUSE, ADVICE_EVERY_MAX)
            }
            Err(error) if is_temporary(&error) => {
                tracing::debug!(%error, "the request for renewal information has failed");
                let pause = doubled_pause(self.failures).min(ADVICE_EVERY);
                self.failures = self.failures.saturating_add(1);
                pause
            }
            Err(error) => {
                tracing::debug!(%error, "the CA provides no renewal information");
                ADVICE_EVERY
            }
        };
        self.ask_at = Some(now + again_in);
    }
}

fn time(wall: WallTime) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(wall.0)
}

/// The time until the renewal of a certificate.
fn until_renewal(good: &Validity, now: SystemTime) -> Duration {
    let renewal = good.until - good.life() / LEFT_AT_RENEWAL;
    renewal.duration_since(now).unwrap_or_default()
}

/// The wait after this number of failures and one more attempt.
fn pause_after(failures: u32, good: Option<&Validity>) -> Duration {
    fit_to_lifetime(doubled_pause(failures).min(PAUSE_MAX), good)
}

/// The wait after this number of early renewals in a row.
fn pause_after_renewals(early_renewals: u32, good: Option<&Validity>) -> Duration {
    fit_to_lifetime(doubled_pause(early_renewals).min(EARLY_RENEWAL_PAUSE_MAX), good)
}

fn doubled_pause(doublings: u32) -> Duration {
    PAUSE.saturating_mul(2_u32.saturating_pow(doublings))
}

fn fit_to_lifetime(pause: Duration, good: Option<&Validity>) -> Duration {
    good.map_or(pause, |good| pause.min(good.life() / PAUSES_A_LIFE))
}

/// Whether a certificate is in the first third of its lifetime.
fn is_young(good: &Validity, now: SystemTime) -> bool {
    now < good.from + good.life() / LEFT_AT_RENEWAL
}

/// Whether the CA is busy or cannot be reached, so that the same request may succeed later.
fn is_temporary(error: &Error) -> bool {
    match error {
        Error::Api(problem) => problem.status.is_some_and(|status| status == 429 || status >= 500),
        Error::Other(cause) => cause.is::<std::io::Error>(),
        // A proxy has answered in place of the CA.
        Error::Json(_) => true,
        _ => false,
    }
}

/// The reason why the CA has refused one of the domains.
async fn why_invalid(order: &mut Order) -> Error {
    let mut all = order.authorizations();
    while let Some(Ok(mut authorization)) = all.next().await {
        let Ok(state) = authorization.refresh().await else { continue };
        let problem = state.challenges.iter().find_map(|challenge| challenge.error.as_ref());
        if let Some(problem) = problem {
            return Error::Other(format!("{}: {problem}", state.identifier()).into());
        }
    }
    Error::Str("the CA gives no reason why it refused the domains")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_is_the_name_of_a_host() {
        assert_eq!(
            Domain::parse("Streams.Example.com").unwrap().to_string(),
            "streams.example.com"
        );
        for bad in ["", "*.example.com", "127.0.0.1", "::1", "a b", "https://a.b", "a..b", "a/b"] {
            assert!(Domain::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn each_directory_has_a_folder_of_its_own() {
        let acme = |directory: &str| Acme {
            domains: vec![Domain::parse("a.test").unwrap()],
            contacts: Vec::new(),
            directory: directory.to_owned(),
            directory_ca: None,
        };
        let file = acme("https://ca.test:14000/../dir").file(Path::new("x"));
        assert_eq!(file, Path::new("x/ca.test_14000_.._dir/a.test.pem"));
        assert_ne!(file, acme("https://ca.test:14000/dir").file(Path::new("x")));
    }

    #[test]
    fn renewal_is_due_at_a_third_of_the_lifetime_and_failures_back_off() {
        let day = Duration::from_hours(24);
        let now = UNIX_EPOCH + 20_000 * day;
        let good = Validity { from: now - 50 * day, until: now + 40 * day };
        assert_eq!(until_renewal(&good, now), 10 * day);
        for late in [10 * day, 20 * day, 50 * day] {
            assert_eq!(until_renewal(&good, now + late), Duration::ZERO);
        }

        let pauses = [0, 1, 2, 30, 40].map(|failures| pause_after(failures, Some(&good)));
        assert_eq!(pauses, [PAUSE, 2 * PAUSE, 4 * PAUSE, PAUSE_MAX, PAUSE_MAX]);
        let short = Validity { from: now, until: now + PAUSE };
        assert_eq!(pause_after(0, Some(&short)), PAUSE / PAUSES_A_LIFE);
        assert_eq!(pause_after(0, None), PAUSE);
    }

    #[test]
    fn the_pause_after_early_renewals_doubles_up_to_a_day() {
        let day = Duration::from_hours(24);
        let good = Validity { from: UNIX_EPOCH, until: UNIX_EPOCH + 90 * day };
        let pauses = [0, 1, 2, 10, u32::MAX].map(|count| pause_after_renewals(count, Some(&good)));
        assert_eq!(pauses, [PAUSE, 2 * PAUSE, 4 * PAUSE, day, day]);
        assert!(is_young(&good, UNIX_EPOCH + day) && !is_young(&good, UNIX_EPOCH + 60 * day));
    }

    #[test]
    fn a_busy_ca_is_asked_again_after_a_growing_pause_and_its_advice_stays() {
        let mut advice = Advice::default();
        advice.note(Ok((UNIX_EPOCH, ADVICE_EVERY)), UNIX_EPOCH);
        for pause in [PAUSE, 2 * PAUSE] {
            let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
            advice.note(Err(Error::Other(refused.into())), UNIX_EPOCH);
            assert_eq!(advice.ask_at, Some(UNIX_EPOCH + pause));
        }
        advice.note(Err(Error::Unsupported("renewal information")), UNIX_EPOCH);
        assert_eq!(advice.ask_at, Some(UNIX_EPOCH + ADVICE_EVERY));
        assert_eq!(advice.renew_at, Some(UNIX_EPOCH));
    }
}
