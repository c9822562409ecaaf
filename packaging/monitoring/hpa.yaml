# Scales the Deployment `mail-worker` without KEDA. The metric comes from Prometheus Adapter, configured with
# prometheus-adapter-values.yaml. See docs/operations/autoscaling.md.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: mail-worker
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: mail-worker}
  minReplicas: 1
  maxReplicas: 50
  metrics:
    - type: External
      external:
        metric:
          name: muster_scaling_desired_slots
          selector:
            matchLabels: {tenant: shop, queue: mail}
        target:
          type: AverageValue
          # The number of slots that each worker has.
          averageValue: "5"
