module klamm.dev/klamm/clients/go

go 1.22
