package shop;

import java.io.IOException;
import java.io.InputStream;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalancerClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.RestController;

/** A Spring application that shows a setting, and calls the service "web" without retries. */
@SpringBootApplication
@RestController
public class Shop {
    private final Environment settings;
    private final LoadBalancerClient balancer;

    Shop(Environment settings, LoadBalancerClient balancer) {
        this.settings = settings;
        this.balancer = balancer;
    }

    @GetMapping("/greeting")
    String greeting() {
        return settings.getProperty("greeting", "none");
    }

    @GetMapping("/web")
    String web() throws IOException {
        try (InputStream body = balancer.choose("web").getUri().toURL().openStream()) {
            return new String(body.readAllBytes());
        }
    }

    public static void main(String[] args) {
        SpringApplication.run(Shop.class, args);
    }
}
