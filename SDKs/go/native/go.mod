module flotilla.example/flotilla/native

go 1.19

require flotilla.example/flotilla v0.3.0
