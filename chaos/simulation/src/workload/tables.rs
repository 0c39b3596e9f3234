//! Clients that contend for the items of a lease table, as the workers of the KCL do for leases.

use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use thalweg_checker::{Content, ItemAccess, ItemOperation, WriteOutcome, check_items};
use thalweg_client::tables::{Operation, RefusalKind, TableError, Tables};
use tokio::time::{sleep, timeout};

use super::{client, now_ns};
use crate::world::{Phase, World};

const TABLE: &str = "leases";
/// Number of the first client, which also seeds its choices.
const FIRST_CLIENT: u64 = 900;
/// Maximum time in which the table must take a write to each item after the faults.
const SERVES_WITHIN: Duration = Duration::from_secs(60);

/// The clients of a seed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TablesPlan {
    clients: u64,
    items: u64,
    /// Longest pause of a client between two operations.
    pause_ms_max: u64,
    /// Bytes that each write adds to its item. Large writes make the table's log be trimmed soon.
    filler_bytes: usize,
    /// Whether the clients share a queue of writes, as the callers of one node do.
    shares_queue: bool,
}

impl TablesPlan {
    pub(crate) fn draw(random: &mut StdRng) -> TablesPlan {
        TablesPlan {
            clients: random.random_range(2..=5),
            items: random.random_range(2..=4),
            pause_ms_max: [40, 200, 1_000][random.random_range(0..3)],
            filler_bytes: [0, 500, 16_000][random.random_range(0..3)],
            shares_queue: random.random_bool(0.3),
        }
    }
}

/// Runs the clients until the faults end, writes and reads every item once more, and judges all that they saw.
pub async fn contend(world: Arc<World>, plan: TablesPlan) {
    let shared = client(&world, FIRST_CLIENT).tables();
    let contender = |number: u64| {
        let own = || client(&world, FIRST_CLIENT + number).tables();
        let tables = if plan.shares_queue { shared.clone() } else { own() };
        let random = StdRng::seed_from_u64(world.plan.seed ^ (FIRST_CLIENT + number));
        let seen = vec![None; plan.items as usize];
        Contender { world: world.clone(), plan, tables, random, seen, next_content: number << 32, history: Vec::new() }
    };
    let mut all = futures::future::join_all((1..=plan.clients).map(|number| contender(number).run())).await;
    if timeout(SERVES_WITHIN, all[0].write_each_item()).await.is_err() {
        world.violated("liveness", format!("the table took no writes within {SERVES_WITHIN:?} after the faults"));
    }
    let history: Vec<ItemOperation> = all.into_iter().flat_map(|contender| contender.history).collect();
    for anomaly in check_items(&history) {
        world.violated("items", anomaly.to_string());
    }
}

struct Contender {
    world: Arc<World>,
    plan: TablesPlan,
    tables: Tables,
    random: StdRng,
    /// What each item contained when this client last learned it.
    seen: Vec<Content>,
    /// No two writes have the same content.
    next_content: u64,
    history: Vec<ItemOperation>,
}

/// A write of one item.
#[derive(Clone, Copy)]
struct Change {
    item: u64,
    expected: Option<Content>,
    to: Content,
}

impl Contender {
    async fn run(mut self) -> Contender {
        let mut has_table = false;
        while *self.world.phase.borrow() == Phase::Load {
            sleep(Duration::from_millis(self.random.random_range(1..=self.plan.pause_ms_max))).await;
            if has_table {
                self.step().await;
            } else {
                has_table = self.create_table().await;
            }
        }
        self
    }

    /// Every worker of the KCL tries that. Returns whether the table exists.
    async fn create_table(&self) -> bool {
        let request = json!({
            "TableName": TABLE,
            "BillingMode": "PAY_PER_REQUEST",
            "AttributeDefinitions": [{ "AttributeName": "leaseKey", "AttributeType": "S" }],
            "KeySchema": [{ "AttributeName": "leaseKey", "KeyType": "HASH" }],
        });
        let created = self.tables.call_json(Operation::CreateTable, &request).await;
        created.map_or_else(|error| error.kind() == Some(RefusalKind::ResourceInUse), |_| true)
    }

    async fn step(&mut self) {
        let item = self.random.random_range(0..self.plan.items);
        let swap = self.swap(item);
        match self.random.random_range(0..20) {
            0..6 => self.read(item).await,
            6 => self.write(&[Change { expected: None, ..swap }]).await,
            7 => self.write(&[Change { to: None, ..swap }]).await,
            8..10 => {
                let other = self.swap((item + 1) % self.plan.items);
                self.write(&[swap, other]).await
            }
            _ => self.write(&[swap]).await,
        };
    }

    async fn write_each_item(&mut self) {
        let pause = || sleep(Duration::from_millis(200));
        while !self.create_table().await {
            pause().await;
        }
        for item in 0..self.plan.items {
            while !self.read_and_write(item).await {
                pause().await;
            }
        }
    }

    async fn read_and_write(&mut self, item: u64) -> bool {
        if !self.read(item).await {
            return false;
        }
        let swap = self.swap(item);
        self.write(&[swap]).await
    }

    /// A new content, on the condition that the item is as this client knows it.
    fn swap(&mut self, item: u64) -> Change {
        self.next_content += 1;
        Change { item, expected: Some(self.seen[item as usize]), to: Some(self.next_content) }
    }

    /// Returns whether it has an answer.
    async fn read(&mut self, item: u64) -> bool {
        let (call, request) = (now_ns(), json!({ "TableName": TABLE, "Key": key(item), "ConsistentRead": true }));
        match self.tables.call_json(Operation::GetItem, &request).await {
            Ok(answer) => self.note(item, call, ItemAccess::Read(content(&answer["Item"]))),
            Err(error) => {
                self.check_failure(&error);
                return false;
            }
        }
        true
    }

    /// Several changes are one transaction. Returns whether it was acknowledged.
    async fn write(&mut self, changes: &[Change]) -> bool {
        let requests: Vec<Value> = changes.iter().map(|change| change.request(self.plan.filler_bytes)).collect();
        let (operation, request) = match changes {
            [Change { to: None, .. }] => (Operation::DeleteItem, requests[0].clone()),
            [_] => (Operation::PutItem, requests[0].clone()),
            _ => {
                let puts: Vec<Value> = requests.iter().map(|put| json!({ "Put": put })).collect();
                (Operation::TransactWriteItems, json!({ "TransactItems": puts }))
            }
        };
        let call = now_ns();
        let answer = self.tables.call_json(operation, &request).await;
        for (place, &Change { item, expected, to }) in changes.iter().enumerate() {
            let outcome = answer.as_ref().map_or_else(|error| self.outcome(error, place), |_| WriteOutcome::Applied);
            let name = format!("{outcome:?}");
            self.world.cover(format!("table write {}", name.split('(').next().unwrap_or_default()));
            self.note(item, call, ItemAccess::Write { expected, to, outcome });
        }
        answer.is_ok()
    }

    /// What an error says about the change at this place of its request.
    fn outcome(&self, error: &TableError, place: usize) -> WriteOutcome {
        let failed = |item| WriteOutcome::ConditionFailed(Some(content(&json!(item))));
        match error {
            TableError::Refused(refusal) if refusal.kind == RefusalKind::ConditionalCheckFailed => {
                failed(&refusal.item)
            }
            TableError::Refused(refusal) if refusal.kind == RefusalKind::TransactionCanceled => {
                let reason = &refusal.reasons[place];
                if reason.code == "ConditionalCheckFailed" { failed(&reason.item) } else { WriteOutcome::NotApplied }
            }
            _ => {
                self.check_failure(error);
                if error.perhaps_applied() { WriteOutcome::Unknown } else { WriteOutcome::NotApplied }
            }
        }
    }

    /// The table exists and all requests are valid, so only conditions can refuse one.
    fn check_failure(&self, error: &TableError) {
        if let TableError::Refused(refusal) = error {
            self.world.violated("items", format!("{}: {refusal}", refusal.kind.name()));
        }
    }

    fn note(&mut self, item: u64, call: u64, access: ItemAccess) {
        self.world.trace(format_args!("app: item {item}: {access:?}"));
        if let Some(content) = access.shown() {
            self.seen[item as usize] = content;
        }
        self.history.push(ItemOperation { item, call, done: now_ns(), access });
    }
}

impl Change {
    fn request(&self, filler_bytes: usize) -> Value {
        let number = |content: u64| json!({ "N": content.to_string() });
        let mut request = json!({ "TableName": TABLE, "ReturnValuesOnConditionCheckFailure": "ALL_OLD" });
        match self.to {
            Some(to) => {
                request["Item"] = key(self.item);
                request["Item"]["leaseCounter"] = number(to);
                request["Item"]["filler"] = json!({ "S": ".".repeat(filler_bytes) });
            }
            None => request["Key"] = key(self.item),
        }
        match self.expected {
            Some(Some(content)) => {
                request["ConditionExpression"] = "leaseCounter = :seen".into();
                request["ExpressionAttributeValues"] = json!({ ":seen": number(content) });
            }
            Some(None) => request["ConditionExpression"] = "attribute_not_exists(leaseKey)".into(),
            None => {}
        }
        request
    }
}

fn key(item: u64) -> Value {
    json!({ "leaseKey": { "S": format!("shard-{item}") } })
}

fn content(item: &Value) -> Content {
    item["leaseCounter"]["N"].as_str().map(|number| number.parse().expect("the clients write whole numbers"))
}
