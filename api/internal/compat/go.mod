module github.com/muster-sd/muster/api/internal/compat

go 1.27.0
