module bank

go 1.19

require (
	flotilla.example/flotilla v0.0.0
	github.com/lib/pq v0.0.0
)

replace flotilla.example/flotilla => ../../../SDKs/go

// Debian's golang-github-lib-pq-dev installs it there.
replace github.com/lib/pq => /usr/share/gocode/src/github.com/lib/pq
