module github.com/sealmq/sealmq/tools/lint

go 1.26.0

toolchain go1.26.8

require honnef.co/go/tools v0.8.2 // indirect
