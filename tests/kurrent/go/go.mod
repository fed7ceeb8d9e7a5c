module annal/tests/kurrent

go 1.27.0

require github.com/kurrent-io/KurrentDB-Client-Go v1.4.2

require github.com/google/uuid v1.6.0
