# Like alerts.test.yml, for the alerts that look back a day. Values are one hour apart.
rule_files: [alerts.yml]
evaluation_interval: 1h
tests:
  - name: FencepostTransactionalIdGrowth ignores one large deployment
    interval: 1h
    input_series:
      - series: kafka_server_transaction_coordinator_metrics_transactional_id_count{instance="bad"}
        values: 0+60x25
      - series: kafka_server_transaction_coordinator_metrics_transactional_id_count{instance="good"}
        values: 0+0x16 5000+0x9
    alert_rule_test:
      - {alertname: FencepostTransactionalIdGrowth, eval_time: 24h, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostTransactionalIdGrowth",alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: FencepostProducerIdGrowth ignores growth that has ended
    interval: 1h
    input_series:
      - series: kafka_server_replicamanager_produceridcount{instance="bad"}
        values: 0+60x25
      - series: kafka_server_replicamanager_produceridcount{instance="good"}
        values: 0+60x11 700+0x14
    alert_rule_test:
      - {alertname: FencepostProducerIdGrowth, eval_time: 24h, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="FencepostProducerIdGrowth",alertstate="firing"})
        eval_time: 25h
        exp_samples: [{labels: '{instance="bad"}', value: 1}]
