module github.com/sealmq/sealmq/test/deploy

go 1.27.0

toolchain go1.27.5

require (
	github.com/moby/spdystream v0.5.1
	github.com/sealmq/sealmq v0.0.0
	golang.org/x/sys v0.51.0
)

require (
	github.com/johannesboyne/gofakes3 v1.4.0 // indirect
	github.com/ryszard/goskiplist v0.0.0-20150312221310-2dfbae5fcf46 // indirect
	go.shabbyrobe.org/gocovmerge v0.0.0-20230507111327-fa4f82cfbf4d // indirect
	golang.org/x/tools v0.53.0 // indirect
)

replace github.com/sealmq/sealmq => ../..
