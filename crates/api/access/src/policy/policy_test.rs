//! The results of policies for requests, and the errors for invalid policies.

use proptest::prelude::*;
use serde_json::{Value, json};
use thalweg_types::UnixMillis;

use super::pattern::matches;
use super::*;
use crate::Peer;

const ACCOUNT: &str = "000000000000";
/// 2026-12-24, 18:00.
const EVENING: UnixMillis = UnixMillis(1_798_135_200_000);

const DEED: PolicyContext<'_> = PolicyContext {
    is_role: false,
    account: ACCOUNT,
    access_key: "reader",
    action: "PutRecord",
    resources: [Some("arn:aws:kinesis:us-east-1:000000000000:stream/orders"), None],
    peer: None,
    now: EVENING,
};

fn from(ip: &str, secure: bool) -> PolicyContext<'static> {
    PolicyContext { peer: Some(Peer { ip: ip.parse().unwrap(), secure }), ..DEED }
}

/// The verdict of a policy with one statement, which has these members besides the required ones.
fn judged(effect: &str, members: &Value, context: &PolicyContext<'_>) -> PolicyDecision {
    let mut statement = json!({ "Effect": effect });
    statement.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    for (element, everything) in [("Principal", "*"), ("Action", "kinesis:*")] {
        if statement.get(element).is_none() && statement.get(format!("Not{element}")).is_none() {
            statement[element] = json!(everything);
        }
    }
    let text = json!({ "Version": "2012-10-17", "Statement": [statement] }).to_string();
    Policy::parse_new(&text).unwrap_or_else(|error| panic!("{text}: {error}")).evaluate(context)
}

/// Whether a statement applies to a request; checks that an Allow and a Deny with the same members agree.
fn applies(members: &Value, context: &PolicyContext<'_>) -> bool {
    match (judged("Deny", members, context), judged("Allow", members, context)) {
        (PolicyDecision::Denied, PolicyDecision::Allowed) => true,
        (PolicyDecision::Silent, PolicyDecision::Silent) => false,
        other => panic!("{members}: {other:?}"),
    }
}

fn meets(condition: Value, context: &PolicyContext<'_>) -> bool {
    applies(&json!({ "Condition": condition }), context)
}

fn refused(statement: &Value) -> String {
    let text = json!({ "Statement": statement }).to_string();
    Policy::parse_new(&text).expect_err(&text).to_string()
}

#[test]
fn a_statement_binds_whom_it_names() {
    let user = |key: &str| json!({ "AWS": format!("arn:aws:iam::{ACCOUNT}:user/{key}") });
    for (principal, binds) in [
        (json!("*"), true),
        (user("reader"), true),
        (json!({ "AWS": ["111111111111", ACCOUNT] }), true),
        (json!({ "AWS": format!("arn:aws:iam::{ACCOUNT}:root"), "Service": "lambda.amazonaws.com" }), true),
        (user("writer"), false),
        (json!({ "AWS": format!("arn:aws:iam::{ACCOUNT}:role/reader") }), false),
        (json!({ "AWS": "arn:aws:iam::111111111111:user/reader" }), false),
        (json!({ "Service": "firehose.amazonaws.com" }), false),
    ] {
        assert_eq!(applies(&json!({ "Principal": principal }), &DEED), binds, "{principal}");
    }
}

#[test]
fn a_statement_is_about_the_actions_and_resources_that_it_names_or_all_others() {
    let orders = "arn:aws:kinesis:*:stream/orders";
    for (members, about) in [
        (json!({ "Action": "kinesis:Put*", "Resource": orders }), true),
        (json!({ "Action": ["kinesis:Get*", "*"] }), true),
        (json!({ "Action": "kinesis:Get*" }), false),
        (json!({ "Resource": "arn:aws:kinesis:*:stream/other" }), false),
        (json!({ "Resource": ["arn:aws:kinesis:*:stream/other", "*"] }), true),
        (json!({ "NotAction": "kinesis:Get*" }), true),
        (json!({ "NotAction": ["kinesis:Get*", "Kinesis:putRecord"] }), false),
        (json!({ "NotResource": "arn:aws:kinesis:*:stream/other" }), true),
        (json!({ "NotResource": orders }), false),
        (json!({ "Resource": "arn:aws:kinesis:*:${aws:PrincipalAccount}:stream/orders" }), true),
        (json!({ "Resource": "arn:aws:kinesis:*:*:stream/${aws:username}" }), false),
    ] {
        assert_eq!(applies(&members, &DEED), about, "{members}");
    }
}

#[test]
fn a_statement_binds_in_every_region_and_whatever_the_case_of_its_action() {
    for region in ["us-east-1", "eu-central-1", "us-*", "*", ""] {
        let arn = |stream: &str| format!("arn:aws:kinesis:{region}:{ACCOUNT}:stream/{stream}");
        let about = |action: &str, resource: String| applies(&json!({ "Action": action, "Resource": resource }), &DEED);
        assert!(about("kinesis:putrecord", arn("orders")), "{region}");
        assert!(about("Kinesis:PUT*", arn("o*")), "{region}");
        assert!(!about("kinesis:PutRecord", arn("other")), "{region}");
    }
}

#[test]
fn not_principal_spares_whom_it_names_and_an_account_spares_none_of_its_keys() {
    let (root, other) = (format!("arn:aws:iam::{ACCOUNT}:root"), format!("arn:aws:iam::{ACCOUNT}:user/other"));
    let reader = format!("arn:aws:iam::{ACCOUNT}:user/reader");
    let says = |effect: &str, names: &[&String]| judged(effect, &json!({ "NotPrincipal": { "AWS": names } }), &DEED);
    assert_eq!(says("Deny", &[&reader, &root]), PolicyDecision::Silent);
    assert_eq!(says("Deny", &[&root]), PolicyDecision::Denied);
    assert_eq!(says("Deny", &[&other]), PolicyDecision::Denied);
    assert_eq!(says("Allow", &[&other]), PolicyDecision::Allowed);
    assert_eq!(
        says("Allow", &[&root]),
        PolicyDecision::Silent,
        "an Allow does not apply to a caller that may be excluded"
    );
}

#[test]
fn source_addresses_are_compared_with_addresses_and_ranges() {
    let inside = json!({ "IpAddress": { "aws:SourceIp": ["192.0.2.0/24", "2001:db8::/32", "10.0.0.1"] } });
    let outside = json!({ "NotIpAddress": { "AWS:sourceip": ["192.0.2.0/24", "2001:db8::/32", "10.0.0.1"] } });
    for (ip, is_inside) in [
        ("192.0.2.7", true),
        ("::ffff:192.0.2.7", true),
        ("2001:db8::7", true),
        ("10.0.0.1", true),
        ("10.0.0.2", false),
        ("::1", false),
    ] {
        assert_eq!(meets(inside.clone(), &from(ip, false)), is_inside, "{ip}");
        assert_eq!(meets(outside.clone(), &from(ip, false)), !is_inside, "{ip}");
    }
}

#[test]
fn secure_transport_is_told_from_clear() {
    let secure = |wanted: Value| json!({ "Bool": { "aws:SecureTransport": wanted } });
    for wanted in [json!("true"), json!(true), json!(["TRUE"])] {
        assert!(meets(secure(wanted.clone()), &from("10.0.0.1", true)));
        assert!(!meets(secure(wanted), &from("10.0.0.1", false)));
    }
    assert!(meets(secure(json!("false")), &from("10.0.0.1", false)));
}

#[test]
fn times_are_compared_in_every_form_of_a_date() {
    let (before, after) = (
        ["2026", "2026-12", "2026-12-24", "2026-12-24T17:59Z", "2026-12-24T18:59:59.5+01:00", "1798135199"],
        ["2027", "2027-01", "2026-12-25", "2026-12-24T18:01Z", "2026-12-24T19:00:00.5+01:00", "1798135201"],
    );
    for (date, operator) in
        before.map(|date| (date, "DateGreaterThan")).into_iter().chain(after.map(|date| (date, "DateLessThan")))
    {
        for key in ["aws:CurrentTime", "aws:EpochTime"] {
            assert!(meets(json!({ operator: { key: date } }), &DEED), "{operator} {date}");
            let other = if operator == "DateLessThan" { "DateGreaterThanEquals" } else { "DateLessThanEquals" };
            assert!(!meets(json!({ other: { key: date } }), &DEED), "{other} {date}");
        }
    }
    assert!(meets(json!({ "NumericGreaterThanEquals": { "aws:EpochTime": 1_798_135_200 } }), &DEED));
    assert!(meets(json!({ "DateNotEquals": { "aws:CurrentTime": ["2026-12-24T18:00:01Z"] } }), &DEED));
}

#[test]
fn callers_are_known_by_arn_name_and_account() {
    let reader = format!("arn:aws:iam::{ACCOUNT}:user/reader");
    for (condition, met) in [
        (json!({ "ArnLike": { "aws:PrincipalArn": "arn:aws:iam::*:user/read*" } }), true),
        (json!({ "ArnEquals": { "aws:PrincipalArn": [reader] } }), true),
        (json!({ "ArnLike": { "aws:PrincipalArn": "arn:aws:iam::*:user/read" } }), false),
        (json!({ "ArnNotLike": { "aws:PrincipalArn": "arn:aws:iam::*:role/*" } }), true),
        (json!({ "StringEquals": { "aws:username": ["writer", "reader"], "aws:PrincipalAccount": ACCOUNT } }), true),
        (json!({ "StringEquals": { "aws:username": "reader", "aws:PrincipalAccount": "111111111111" } }), false),
        (json!({ "StringNotEquals": { "aws:username": ["writer", "reader"] } }), false),
        (json!({ "StringEqualsIgnoreCase": { "aws:username": "READER" } }), true),
        (json!({ "ForAnyValue:StringLike": { "aws:username": "r*" } }), true),
        (json!({ "ForAllValues:StringNotLikeIfExists": { "aws:username": "r*" } }), false),
        (
            json!({ "StringEquals": { "aws:PrincipalArn": "arn:aws:iam::${aws:PrincipalAccount}:user/${aws:username}" } }),
            true,
        ),
        (json!({}), true),
    ] {
        assert_eq!(meets(condition.clone(), &DEED), met, "{condition}");
    }
}

#[test]
fn what_no_request_has_here_is_absent() {
    let mfa = "aws:MultiFactorAuthPresent";
    for (condition, met) in [
        (json!({ "Bool": { mfa: "true" } }), false),
        (json!({ "BoolIfExists": { mfa: "false" } }), true),
        (json!({ "Null": { mfa: "true" } }), true),
        (json!({ "Null": { mfa: false, "aws:username": "false" } }), false),
        (json!({ "NumericNotEquals": { "aws:MultiFactorAuthAge": 1 } }), true),
        (json!({ "ForAnyValue:NumericNotEquals": { "aws:MultiFactorAuthAge": 1 } }), false),
        (json!({ "ForAllValues:NumericEquals": { "aws:MultiFactorAuthAge": 1 } }), true),
    ] {
        assert_eq!(meets(condition.clone(), &DEED), met, "{condition}");
    }
}

#[test]
fn an_allow_that_cannot_be_judged_allows_nothing_and_a_deny_denies() {
    let unknown = [
        json!({ "StringEquals": { "aws:PrincipalOrgID": "o-1" } }),
        json!({ "StringNotEquals": { "aws:SourceVpce": "vpce-1" } }),
        json!({ "StringEqualsIfExists": { "aws:PrincipalTag/team": "a" } }),
        json!({ "Null": { "aws:SourceVpc": "true" } }),
        json!({ "StringEquals": { "aws:username": "${aws:PrincipalTag/name}" } }),
        json!({ "BinaryEquals": { "aws:username": "cmVhZGVy" } }),
        json!({ "IpAddress": { "aws:SourceIp": "0.0.0.0/0" } }),
    ];
    for condition in unknown {
        let with = |condition: &Value| json!({ "Condition": condition });
        assert_eq!(judged("Allow", &with(&condition), &DEED), PolicyDecision::Silent, "{condition}");
        assert_eq!(judged("Deny", &with(&condition), &DEED), PolicyDecision::Denied, "{condition}");
        let mut also = condition.clone();
        also["NumericEquals"] = json!({ "aws:EpochTime": 1 });
        assert_eq!(judged("Deny", &with(&also), &DEED), PolicyDecision::Silent, "what is judged rules it out: {also}");
    }
}

#[test]
fn a_deny_outweighs_every_allow() {
    let statement = |effect: &str| json!({ "Effect": effect, "Principal": "*", "Action": "kinesis:*" });
    let judged =
        |statements: &[Value]| Policy::parse(&json!({ "Statement": statements }).to_string()).unwrap().evaluate(&DEED);
    assert_eq!(judged(&[statement("Allow")]), PolicyDecision::Allowed);
    assert_eq!(judged(&[statement("Allow"), statement("Deny"), statement("Allow")]), PolicyDecision::Denied);
    assert_eq!(judged(&[]), PolicyDecision::Silent);
}

#[test]
fn what_is_wrong_with_a_policy_is_said() {
    let with = |members: Value| {
        let mut statement = json!({ "Effect": "Deny", "Principal": "*", "Action": "kinesis:*" });
        statement.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
        statement
    };
    for (statement, said) in [
        (json!({ "Effect": "Deny", "Principal": "*" }), "a statement is missing Action"),
        (json!({ "Effect": "Deny", "Action": "kinesis:*" }), "a statement is missing Principal"),
        (json!({ "Effect": "Refuse", "Principal": "*", "Action": "*" }), "unknown variant `Refuse`"),
        (with(json!({ "NotAction": "kinesis:Get*" })), "both Action and NotAction"),
        (with(json!({ "Action": "s3:*" })), "`s3:*` must start with `kinesis:`"),
        (with(json!({ "Actoin": "x" })), "unknown field `Actoin`"),
        (with(json!({ "Action": 7 })), "invalid type: integer `7`, expected a string"),
        (with(json!({ "Condition": { "StringEqual": { "aws:username": "x" } } })), "`StringEqual` does not exist"),
        (with(json!({ "Condition": { "IpAddress": { "aws:SourceIp": "10.0.0.300" } } })), "invalid value `10.0.0.300`"),
        (
            with(json!({ "Condition": { "DateLessThan": { "aws:CurrentTime": "tomorrow" } } })),
            "invalid value `tomorrow`",
        ),
        (with(json!({ "Principal": "someone" })), "`someone` has to be `*`"),
        (with(json!({ "Principal": { "AWS": "someone" } })), "`someone` is neither an account nor an ARN"),
        (with(json!({ "Principal": { "User": "x" } })), "unknown principal type `User`"),
        (with(json!({ "Principal": { "AWS": [] } })), "the Principal is empty"),
        (with(json!({ "Principal": 7 })), "a Principal must be `*` or an object"),
    ] {
        assert!(refused(&statement).contains(said), "{statement}: {}", refused(&statement));
    }
    let to_nobody = r#"{"Statement":{"Effect":"Allow","Principal":"someone","Action":"*"}}"#;
    for text in ["", "{}", "nonsense", to_nobody] {
        assert!(Policy::parse(text).is_err(), "{text}");
    }
    let twice = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"*","Condition":{"Bool":{"aws:SecureTransport":true},"Bool":{"aws:SecureTransport":false}}}}"#;
    assert!(Policy::parse(twice).unwrap_err().to_string().contains("duplicate field `Bool`"));
}

#[test]
fn a_refusal_repeats_no_more_than_the_beginning_of_a_huge_policy() {
    let long = "x".repeat(100_000);
    for text in [
        format!(r#"{{"Statement":{{"Effect":"Deny","Principal":"*","Action":"{long}"}}}}"#),
        format!(r#"{{"{long}":1}}"#),
    ] {
        let said = Policy::parse(&text).unwrap_err().to_string();
        assert!(said.contains("xxx... [cut after 1 KiB]. A policy is JSON"), "{} bytes", said.len());
        assert!(said.len() < 2_000, "{} bytes", said.len());
    }
}

#[test]
fn what_is_not_judged_is_named() {
    let policy = json!({ "Statement": [
        { "Effect": "Allow", "Principal": { "AWS": [ACCOUNT, "arn:aws:iam::111111111111:role/etl"], "Service": "lambda.amazonaws.com" },
          "Action": "kinesis:Get*", "Condition": { "StringEquals": { "aws:SourceAccount": "1", "aws:username": "a" } } },
        { "Effect": "Deny", "Principal": "*", "Action": "*", "Condition": { "StringNotEquals": { "aws:SourceVpce": "vpce-1" } } },
    ] });
    let told: Vec<String> = Policy::parse_new(&policy.to_string()).unwrap().not_judged(ACCOUNT).into_iter().collect();
    assert_eq!(
        told,
        [
            "condition key aws:SourceAccount is not evaluated, so the Allow statement grants nothing",
            "condition key aws:SourceVpce is not evaluated, so the Deny statement applies regardless of the value",
            "principal arn:aws:iam::111111111111:role/etl: matches no access key of this cluster",
            "principal lambda.amazonaws.com: matches no access key of this cluster",
        ]
    );
    let judged = r#"{"Statement":{"Effect":"Allow","Principal":"*","Action":"kinesis:*"}}"#;
    assert!(Policy::parse_new(judged).unwrap().not_judged(ACCOUNT).is_empty());
}

proptest! {
    #[test]
    fn a_star_fits_whatever_lies_between(head in "[a-c]{0,5}", middle in "[a-c]{0,9}", tail in "[a-c]{0,5}") {
        let text = format!("{head}{middle}{tail}");
        let fits = matches(&format!("{head}*{tail}"), &text);
        prop_assert!(fits, "{}", text);
        let longer = matches(&format!("{text}?"), &text);
        prop_assert!(!longer);
    }

    #[test]
    fn no_condition_makes_the_reader_panic(operator in "(String|Date|Numeric|Null|Bool|IpAddress)?[A-Za-z:]{0,12}", key in ".{0,20}", value in ".{0,40}") {
        let condition = json!({ operator: { key: value } });
        let policy = json!({ "Statement": { "Effect": "Deny", "Principal": "*", "Action": "*", "Condition": condition } });
        if let Ok(policy) = Policy::parse_new(&policy.to_string()) {
            let _ = policy.evaluate(&DEED);
        }
    }
}

#[test]
fn the_arn_of_a_role_matches_its_sessions_and_no_access_key() {
    let arn = format!("arn:aws:iam::{ACCOUNT}:role/{}", DEED.access_key);
    let principal: super::principal::Principal = serde_json::from_value(json!({ "AWS": arn })).unwrap();
    let session = PolicyContext { is_role: true, ..DEED };
    assert!(principal.includes(&session) && !principal.includes(&DEED));
    assert_eq!(session.principal(), arn);
}
