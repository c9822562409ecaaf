# Scales the Deployment `mail-worker` with KEDA, down to zero. See docs/operations/autoscaling.md.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: muster
spec:
  secretTargetRef:
    # An API key with the role `viewer` in the workers' tenant.
    - {parameter: token, name: muster-scaler, key: key}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mail-worker
spec:
  scaleTargetRef:
    name: mail-worker
  minReplicaCount: 0
  maxReplicaCount: 50
  # While there are no workers, a job waits up to this many seconds before KEDA starts one.
  pollingInterval: 5
  # KEDA stops the last worker when the advice has been 0 for this many seconds.
  cooldownPeriod: 300
  triggers:
    - type: metrics-api
      # KEDA divides the advice by targetValue to get the number of replicas.
      metricType: AverageValue
      metadata:
        url: https://muster.jobs.svc.cluster.local:7001/muster.v1.MonitoringService/GetScalingAdvice?queue=mail&targetWait=60s&slotsPerWorker=5
        valueLocation: workers
        targetValue: "1"
        authMode: bearer
      authenticationRef:
        name: muster
