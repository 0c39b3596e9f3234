// KafkaJS, with the commands of programs.py.
import { text } from "node:stream/consumers";
import process from "node:process";
import { Kafka, logLevel } from "kafkajs";

const [command, servers, topic, groupId, count] = process.argv.slice(2);
// At its default level it logs to stdout.
const kafka = new Kafka({ brokers: servers.split(","), logLevel: logLevel.ERROR });

async function write() {
  const lines = (await text(process.stdin)).trimEnd().split("\n");
  const messages = lines.map((line) => line.split("\t")).map(([key, value]) => ({ key, value }));
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic, messages });
  await producer.disconnect();
}

async function read(missing) {
  const consumer = kafka.consumer({ groupId });
  await consumer.connect();
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ partition, message }) => {
      process.stdout.write(`${partition}\t${message.offset}\t${message.key}\t${message.value}\n`);
      if (--missing === 0) resolve();
    };
    consumer.run({ eachMessage }).catch(reject);
  });
  await consumer.disconnect();
}

await (command === "write" ? write() : read(Number(count)));
