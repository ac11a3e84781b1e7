package health

// Size limits of a check. Responses repeat a node's checks for each instance on that node, which
// multiplies their size.
const (
	// MaxText is the maximum length of the name, notes and status of a check in
	// bytes.
	MaxText = 4 << 10
	// MaxOutput is the maximum length in bytes of a check's output in the catalog. Agents apply a
	// lower limit to their own checks; see check_output_max_size.
	MaxOutput = 512 << 10
)

// Limits of a traffic policy. Each instance is compared with each rule when a service changes.
const (
	maxWeightRules = 256
	// maxPolicyBytes limits the total length of the service name and of all rules' Tag, Node and
	// ServiceID fields.
	maxPolicyBytes = 64 << 10
	// maxWeightMeta limits [TrafficPolicy.WeightMeta] to the length in bytes that agents accept for
	// any metadata key.
	maxWeightMeta = 128
	// maxWeightTag limits [TrafficPolicy.WeightTag], in bytes. Responses repeat that prefix for
	// each instance.
	maxWeightTag = 256
	// MinPercent is the smallest positive [WeightRule.Percent].
	MinPercent = 0.01
	// MaxOverloadLimit is the largest [TrafficPolicy.MaxOverloadPercent].
	MaxOverloadLimit = 1000
	// DefaultOverloadPercent is used if [TrafficPolicy.MaxOverloadPercent] is zero.
	DefaultOverloadPercent = 50
)

// Limits of drains. They are needed because a drain remains after its target is deregistered, and
// is accepted even while the servers are out of space.
const (
	maxNodeDrains = 16384
	// maxInstanceDrains is the maximum number of drained instances per service. Each service has
	// its own limit, so that one service's owner cannot prevent drains of other services.
	maxInstanceDrains = 4096
	// maxDrainName is the maximum length in bytes of each field of a [DrainTarget].
	maxDrainName = 1024
	// maxDrainReason is the maximum length in bytes of a drain's reason. Responses repeat the
	// reason for each instance.
	maxDrainReason = 512
	// maxNamedServices is the maximum number of services that the error of [DrainEffect.Refusal]
	// lists.
	maxNamedServices = 50
)
