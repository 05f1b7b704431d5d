module flotilla.example/flotilla

go 1.19
