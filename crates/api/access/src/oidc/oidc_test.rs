//! Exchanges of tokens with real signatures, at an issuer in memory.

use parking_lot::Mutex;
use proptest::prelude::*;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use serde_json::{Value, json};
use thalweg_catalog::{AccessKey, Catalog, Command, Secret, TrustRule};
use thalweg_types::{Clock, NodeId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::key_set::KeySet;
use super::*;
use crate::{AccessConfig, Auth, SESSION_LIFETIME, secrets_of};

const URL: &str = "https://issuer.test";
const NOW_S: u64 = 1_800_000_000;
const NOW: UnixMillis = UnixMillis(NOW_S * 1_000);

struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> UnixMillis {
        NOW
    }
}

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    base64_simd::URL_SAFE_NO_PAD.encode_to_string(bytes)
}

struct SigningKey {
    id: &'static str,
    pair: EcdsaKeyPair,
}

impl SigningKey {
    fn new(id: &'static str) -> SigningKey {
        let algorithm = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let document = EcdsaKeyPair::generate_pkcs8(algorithm, &SystemRandom::new()).unwrap();
        SigningKey { id, pair: EcdsaKeyPair::from_pkcs8(algorithm, document.as_ref(), &SystemRandom::new()).unwrap() }
    }

    /// This key, behind two that must be skipped.
    fn key_set(&self) -> String {
        let (x, y) = self.pair.public_key().as_ref()[1..].split_at(32);
        let key = json!({"kty": "EC", "crv": "P-256", "kid": self.id, "x": encoded(x), "y": encoded(y)});
        json!({"keys": [{"kty": "future"}, {"kty": "oct", "kid": self.id, "k": "aHVzaA"}, key]}).to_string()
    }

    /// A token that the role `app` trusts, with these changes.
    fn token(&self, changes: Value) -> String {
        self.token_with(json!({"alg": "ES256", "kid": self.id}), changes)
    }

    fn token_with(&self, header: Value, changes: Value) -> String {
        let mut claims = json!({
            "iss": URL, "aud": ["other", "thalweg"], "sub": "app-1", "exp": NOW_S + 600,
            "email": "a@shop.test", "example.io": {"teams": ["a", "b"]},
        });
        claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let signed = format!("{}.{}", encoded(header.to_string()), encoded(claims.to_string()));
        format!("{signed}.{}", encoded(self.pair.sign(&SystemRandom::new(), signed.as_bytes()).unwrap()))
    }
}

#[derive(Default)]
struct Documents {
    /// `None` during an outage.
    key_set: Mutex<Option<String>>,
    fetches: AtomicU64,
    own_token: String,
    keys_of_api_server: String,
}

impl IssuerClient for Documents {
    fn get<'a>(&'a self, location: &'a Location) -> Fetching<'a> {
        Box::pin(async move {
            if *location == Location::Url(format!("{URL}/.well-known/openid-configuration")) {
                let found =
                    json!({"issuer": URL, "jwks_uri": URL, "authorization_endpoint": URL, "token_endpoint": URL});
                return Ok(found.to_string());
            }
            match location {
                Location::File(_) => return Ok(self.own_token.clone()),
                Location::Kubernetes(..) => return Ok(self.keys_of_api_server.clone()),
                Location::Url(url) => assert_eq!(url, URL),
            }
            self.fetches.fetch_add(1, Ordering::Relaxed);
            self.key_set.lock().clone().ok_or_else(|| "connection refused".to_owned())
        })
    }

    /// Returns the code as the ID token.
    fn post<'a>(&'a self, _: &'a str, form: String, _: Option<String>, _: Option<String>) -> Fetching<'a> {
        Box::pin(async move { Ok(json!({"id_token": field(&form, "code")}).to_string()) })
    }
}

fn field(form: &str, name: &str) -> String {
    form_urlencoded::parse(form.as_bytes()).find(|(found, _)| found == name).unwrap().1.into_owned()
}

fn role(name: &str, subject: &str) -> AccessKey {
    let claims = [("email", "*@shop.test"), ("example.io.teams", "b")];
    let rule = TrustRule {
        issuer: URL.to_owned(),
        audience: "thalweg".to_owned(),
        subjects: [subject.to_owned()].into(),
        claims: claims.iter().map(|(name, pattern)| ((*name).to_owned(), [(*pattern).to_owned()].into())).collect(),
    };
    AccessKey { id: name.to_owned(), secret: Secret::new("s".repeat(40)), trust: Some(rule), ..AccessKey::default() }
}

#[derive(Clone)]
struct Node {
    access: Arc<Access>,
    documents: Arc<Documents>,
    problem: Arc<Mutex<Option<String>>>,
}

impl Node {
    fn trusting(key: &SigningKey) -> Node {
        let mut catalog = Catalog::new();
        let voters = vec![NodeId(1)];
        catalog
            .apply(&Command::FormCluster { cluster_id: "c".into(), token_secret: "s".into(), voters, now: NOW })
            .unwrap();
        let mut of_pods = role("pods", "app-*");
        of_pods.trust.as_mut().unwrap().issuer = TrustRule::KUBERNETES.to_owned();
        let expired = AccessKey { expires_at: Some(NOW), ..role("expired", "app-*") };
        let plain = AccessKey { trust: None, ..role("plain", "") };
        for key in [role("app", "app-*"), role("second", "app-2"), of_pods, expired, plain] {
            catalog.apply(&Command::CreateAccessKey { key: Box::new(key) }).unwrap();
        }
        let documents = Arc::new(Documents { key_set: Mutex::new(Some(key.key_set())), ..Documents::default() });
        let settings = IssuerSettings { url: URL.to_owned(), is_for_sign_on: true, ..IssuerSettings::default() };
        let issuer = Issuer::new(settings, documents.clone());
        let problem = Arc::new(Mutex::new(None));
        let reported = problem.clone();
        tokio::spawn(issuer.clone().follow(move |problem| *reported.lock() = problem));
        let console = SignOnSettings { client_id: "other".to_owned(), secret_file: None, scopes: Vec::new() };
        let oidc = Oidc::new(vec![issuer.clone()], Some(SignOn::new(issuer, console)), SESSION_LIFETIME);
        let config = AccessConfig { auth: Auth::Required, account: "0".repeat(12), region: "us-east-1".to_owned() };
        let access = Access::with_oidc(config, watch::channel(Arc::new(catalog)).1, Arc::new(FixedClock), oidc);
        Node { access, documents, problem }
    }

    async fn assume(&self, token: &str, role: Option<&str>) -> Result<String, TokenRefusal> {
        Ok(self.access.assume_role(AssumeRole { role, ..request(token) }).await?.role)
    }
}

fn request(token: &str) -> AssumeRole<'_> {
    let peer = Some(Peer { ip: "192.0.2.1".parse().unwrap(), secure: true });
    AssumeRole { token, role: None, peer, action: "AssumeRole", duration: None }
}

#[tokio::test(start_paused = true)]
async fn a_session_outlasts_its_token_but_never_the_setting() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    let saved = format!("\u{feff}{}\r\n", key.token(json!({"exp": NOW_S - 60, "nbf": NOW_S + 60})));
    for (asked_s, granted_s) in [(None, 3_600), (Some(900), 900), (Some(43_200), 3_600)] {
        let request = AssumeRole { duration: asked_s.map(Duration::from_secs), ..request(&saved) };
        let session = node.access.assume_role(request).await.unwrap();
        assert_eq!(session.expires, UnixMillis(NOW.0 + granted_s * 1_000));
        assert_eq!(secrets_of(&node.access.catalog(), &session.key, NOW), [session.secret.as_str()]);
    }
}

#[tokio::test(start_paused = true)]
async fn each_failed_check_is_named() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    for (token, expected) in [
        ("opaque".to_owned(), "malformed: expected a JSON Web Token"),
        ("a".repeat(20_001), "the limit is 20000"),
        (key.token_with(json!({"alg": "none"}), json!({})), "(`alg`) `none`"),
        (key.token_with(json!({"alg": "HS256", "kid": "one"}), json!({})), "(`alg`) `HS256`"),
        (key.token_with(json!({"alg": "RS256", "kid": "one"}), json!({})), "signature is invalid"),
        (key.token_with(json!({"alg": "ES256", "crit": ["x"]}), json!({})), "needs an extension"),
        (SigningKey::new("one").token(json!({})), "signature is invalid"),
        (SigningKey::new("two").token(json!({})), "(`kid`) `two`"),
        (key.token(json!({"iss": "https://other.test"})), "(`iss`) `https://other.test`"),
        (key.token(json!({"exp": NOW_S - 61})), "expired (`exp`) 61 s ago"),
        (key.token(json!({"exp": null})), "`exp` is missing"),
        (key.token(json!({"nbf": NOW_S + 61})), "(`nbf`)"),
        (key.token(json!({"aud": "vault"})), "(`aud`) is `vault`"),
        (key.token(json!({"aud": []})), "(`aud`) is missing"),
        (key.token(json!({"sub": "my-app-1"})), "(`sub`) is `my-app-1`"),
        (key.token(json!({"sub": ""})), "`sub` is missing"),
        (key.token(json!({"example.io": {"teams": ["a"]}})), "`example.io.teams` is `a`"),
        (key.token(json!({"email": null})), "`email` is missing"),
        (key.token(json!({"email_verified": false})), "`email_verified` is false"),
    ] {
        for role in [Some("app"), None] {
            let refusal = node.assume(&token, role).await.unwrap_err();
            let text = refusal.to_string();
            assert!(text.contains(expected) && !text.contains(&token) && !refusal.is_retriable(), "{expected}: {text}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_gets_only_a_role_that_trusts_it_and_must_choose_among_several() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    let token = key.token(json!({"sub": "app-2"}));
    assert_eq!(node.assume(&token, None).await, Err(TokenRefusal::SeveralRoles(vec!["app".into(), "second".into()])));
    assert_eq!(node.assume(&token, Some("second")).await.unwrap(), "second");
    for (role, expected) in [("pods", "(`iss`)"), ("expired", "has expired"), ("plain", "no role `plain`")] {
        assert!(node.assume(&token, Some(role)).await.unwrap_err().to_string().contains(expected), "{role}");
    }
}

#[tokio::test(start_paused = true)]
async fn without_tls_only_this_machine_can_exchange_a_token() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    let token = key.token(json!({}));
    for (ip, refusal) in [("::ffff:127.0.0.1", None), ("192.0.2.1", Some(TokenRefusal::Unencrypted))] {
        let peer = Some(Peer { ip: ip.parse().unwrap(), secure: false });
        assert_eq!(node.access.assume_role(AssumeRole { peer, ..request(&token) }).await.err(), refusal);
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_key_works_at_once_and_a_withdrawn_one_ends_within_a_minute() {
    let [first, second, third] = ["one", "two", "three"].map(SigningKey::new);
    let node = Node::trusting(&first);
    node.assume(&first.token(json!({})), None).await.unwrap();
    *node.documents.key_set.lock() = Some(second.key_set());
    node.assume(&second.token(json!({})), None).await.unwrap();
    *node.documents.key_set.lock() = Some(third.key_set());
    sleep(Duration::from_secs(61)).await;
    assert_eq!(node.assume(&second.token(json!({})), None).await, Err(TokenRefusal::UnknownKey("two".into())));
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_reported_and_keeps_the_known_keys() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    node.assume(&key.token(json!({})), None).await.unwrap();
    for broken in [None, Some("<html>"), Some(r#"{"keys": []}"#)] {
        *node.documents.key_set.lock() = broken.map(str::to_owned);
        sleep(Duration::from_secs(65)).await;
        assert!(node.problem.lock().as_ref().unwrap().contains(URL));
        node.assume(&key.token(json!({})), None).await.unwrap();
        assert!(node.assume(&SigningKey::new("two").token(json!({})), None).await.unwrap_err().is_retriable());
        *node.documents.key_set.lock() = Some(key.key_set());
        sleep(Duration::from_secs(10)).await;
        assert_eq!(*node.problem.lock(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn unknown_keys_cause_at_most_one_fetch_per_second() {
    let node = Node::trusting(&SigningKey::new("one"));
    let foreign = SigningKey::new("two").token(json!({}));
    let mut calls = JoinSet::new();
    for _ in 0..500 {
        let (node, foreign) = (node.clone(), foreign.clone());
        calls.spawn(async move { node.assume(&foreign, None).await });
        sleep(Duration::from_millis(10)).await;
    }
    assert!(node.documents.fetches.load(Ordering::Relaxed) <= 6);
    assert!(calls.join_all().await.iter().all(Result::is_err));
}

#[tokio::test(start_paused = true)]
async fn single_sign_on_accepts_only_the_id_token_of_its_own_attempt() {
    let key = SigningKey::new("one");
    let node = Node::trusting(&key);
    let sign_on = node.access.oidc().sign_on().unwrap();
    let attempt = SignOnAttempt { seed: "random", redirect_uri: "https://console.test", role: None };
    let nonce = field(&sign_on.authorization_url(attempt).await.unwrap(), "nonce");
    assert!(sign_on.complete(&node.access, attempt, &key.token(json!({"nonce": nonce})), None).await.is_ok());
    for (changes, named) in [
        (json!({}), "`nonce`"),
        (json!({"nonce": attempt.state()}), "`nonce`"),
        (json!({"nonce": nonce, "aud": "thalweg"}), "`aud`"),
        (json!({"nonce": nonce, "azp": "thalweg"}), "`azp`"),
    ] {
        let refusal = sign_on.complete(&node.access, attempt, &key.token(changes), None).await.err().unwrap();
        assert!(refusal.to_string().contains(named), "{refusal}");
    }
}

proptest! {
    #[test]
    fn a_token_with_any_character_replaced_is_refused(at: prop::sample::Index, other in "[!-~]") {
        let key = SigningKey::new("one");
        let token = key.token(json!({}));
        let at = at.index(token.len());
        let changed = [&token[..at], &other, &token[at + 1..]].concat();
        let verified = Token::parse(&changed).and_then(|token| KeySet::parse(&key.key_set()).unwrap().verify(&token));
        prop_assert_eq!(verified.is_ok(), changed == token);
    }
}

#[tokio::test(start_paused = true)]
async fn the_public_issuer_is_asked_only_if_the_api_server_lacks_the_signing_key() {
    let key = SigningKey::new("signing");
    let token = key.token(json!({}));
    for (listed, is_listed) in [(&key, true), (&SigningKey::new("other"), false)] {
        let documents = Arc::new(Documents {
            own_token: token.clone(),
            keys_of_api_server: listed.key_set(),
            ..Documents::default()
        });
        let keys = Some(Location::Kubernetes(String::new(), "account".into()));
        let issuer =
            Issuer::new(IssuerSettings { url: URL.to_owned(), keys, ..IssuerSettings::default() }, documents.clone());
        let (report, problem) = watch::channel(None);
        tokio::spawn(issuer.clone().follow(move |found| drop(report.send_replace(found))));
        sleep(Duration::from_secs(10)).await;
        assert_eq!(problem.borrow().as_ref().map(|text| text.contains("own token")), (!is_listed).then_some(true));
        // The key stays in use during a later outage.
        for published in [Some(key.key_set()), None] {
            *documents.key_set.lock() = published;
            sleep(Duration::from_secs(100)).await;
            assert!(issuer.verify(&super::token::Token::parse(&token).unwrap()).await.is_ok());
        }
        assert_eq!(documents.fetches.load(Ordering::Relaxed) == 0, is_listed);
        // The issuer withdraws the key that signed the node's own token.
        let next = SigningKey::new("next");
        *documents.key_set.lock() = Some(next.key_set());
        sleep(Duration::from_secs(61)).await;
        for (token, is_accepted) in [(&token, is_listed), (&next.token(json!({})), !is_listed)] {
            assert_eq!(issuer.verify(&super::token::Token::parse(token).unwrap()).await.is_ok(), is_accepted);
        }
    }
}
