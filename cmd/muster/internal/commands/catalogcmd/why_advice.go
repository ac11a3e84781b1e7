package catalogcmd

// Values of [cli.Origin.Endpoint] that an agent records when it removes an instance that a
// configuration file defined.
const (
	reloadEndpoint    = "reload"
	fileSweepEndpoint = "deregister_critical_service_after in a file"
)

const displacedFix = "give each check its own ID, and register the instance again with ?replace-existing-checks"
