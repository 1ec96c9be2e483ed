package org.fencepost.apache;

import java.util.Map;
import org.junit.jupiter.api.extension.ConditionEvaluationResult;
import org.junit.jupiter.api.extension.ExecutionCondition;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Skips the tests that must not run, and those whose result would mean nothing. */
public final class Excluded implements ExecutionCondition {
    /** Patterns of `Class.method`, with the reason. */
    private static final Map<String, String> REASONS = Map.of(
        ".*\\.testAdminClientHandlingBadIPWithoutTimeout", "connects to an address outside this machine",
        "KafkaStreamsTelemetryIntegrationTest\\.shouldPush.*", "reads the fields of a Java plugin in the broker");

    @Override
    public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext context) {
        String name = context.getTestMethod().map(method -> context.getRequiredTestClass().getSimpleName() + "." + method.getName()).orElse("");
        return REASONS.entrySet().stream().filter(entry -> name.matches(entry.getKey())).findFirst()
            .map(entry -> ConditionEvaluationResult.disabled(entry.getValue())).orElse(ConditionEvaluationResult.enabled(""));
    }
}
