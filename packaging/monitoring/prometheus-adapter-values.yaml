# Values for the prometheus-adapter Helm chart, which serves the scaling advice to hpa.yaml as an external metric.
rules:
  external:
    - seriesQuery: muster_scaling_desired_slots
      resources:
        # The workers need not run in the namespace of the Muster nodes.
        namespaced: false
      # During a failover, Prometheus can briefly have series from two leaders, which must not be added up.
      metricsQuery: max by (tenant, queue) (<<.Series>>{<<.LabelMatchers>>})
