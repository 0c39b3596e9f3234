package shop;

import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.DeadLetterPublishingRecoverer;
import org.springframework.kafka.listener.DefaultErrorHandler;
import org.springframework.scheduling.annotation.EnableScheduling;

/** Copies `orders` to `shipped` and `payments` to `booked`, and fails on values that start with "bad". */
@SpringBootApplication
@EnableScheduling
public class Shop {
    private final KafkaTemplate<String, String> template;

    public Shop(KafkaTemplate<String, String> template) {
        this.template = template;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Shop.class, arguments);
    }

    /** The only topic that the application declares. */
    @Bean
    static NewTopic payments(@Value("${shop.partitions}") int partitions) {
        return TopicBuilder.name("payments").partitions(partitions).build();
    }

    @Bean
    static DefaultErrorHandler deadLetters(KafkaTemplate<String, String> template) {
        return new DefaultErrorHandler(new DeadLetterPublishingRecoverer(template));
    }

    @KafkaListener(topics = "orders", groupId = "shop:orders")
    void ship(ConsumerRecord<String, String> order) {
        forward(order, "shipped");
    }

    @RetryableTopic(attempts = "60", backOff = @BackOff(delay = 10))
    @KafkaListener(topics = "payments", groupId = "shop:payments")
    void book(ConsumerRecord<String, String> payment) {
        forward(payment, "booked");
    }

    private void forward(ConsumerRecord<String, String> record, String topic) {
        if (record.value().startsWith("bad")) {
            throw new IllegalStateException("cannot process " + record.value());
        }
        template.send(topic, record.key(), record.value()).join();
    }
}
