# Adds health checks for KvCluster and KvKeyspace to Argo CD:
#   kubectl -n argocd patch configmap argocd-cm --type=merge --patch-file deploy/argocd/health.yaml
data:
  resource.customizations.health.quorate.dev_KvCluster: |
    if obj.status == nil or obj.status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "The operator has not seen this spec yet."}
    end
    local is = {}
    for _, condition in ipairs(obj.status.conditions or {}) do
      is[condition.type] = condition
    end
    local function holds(name) return is[name] ~= nil and is[name].status == "True" end
    local message = is.Ready ~= nil and is.Ready.message or ""
    if obj.spec.paused or obj.status.phase == "Hibernated" then
      return {status = "Suspended", message = message}
    elseif holds("Ready") then
      return {status = "Healthy", message = message}
    elseif holds("Stalled") or not holds("Reconciling") then
      return {status = "Degraded", message = message}
    end
    return {status = "Progressing", message = message}
  resource.customizations.health.quorate.dev_KvKeyspace: |
    if obj.status == nil or obj.status.observedGeneration ~= obj.metadata.generation then
      return {status = "Progressing", message = "The operator has not seen this spec yet."}
    end
    local is = {}
    for _, condition in ipairs(obj.status.conditions) do
      is[condition.type] = condition
    end
    local status = "Progressing"
    if is.Ready.status == "True" then
      status = "Healthy"
    elseif is.Ready.reason == "Suspended" then
      status = "Suspended"
    elseif is.Stalled.status == "True" then
      status = "Degraded"
    end
    return {status = status, message = is.Ready.message}
