module github.com/muster-sd/muster/api/internal/compat

go 1.26.7
