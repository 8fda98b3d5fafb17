module chronik/go_suite

go 1.27.0
