package fencepost.spring;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.core.KafkaTemplate;

/** Copies {@code input} to {@code output}. The listener's container runs the transactions, as application.properties asks. */
@SpringBootApplication
public class Copy {
    private final KafkaTemplate<String, String> template;

    Copy(KafkaTemplate<String, String> template) {
        this.template = template;
    }

    public static void main(String[] arguments) {
        SpringApplication.run(Copy.class, arguments);
    }

    @KafkaListener(topics = "input")
    void copy(String value) {
        template.send("output", value, value);
    }
}
