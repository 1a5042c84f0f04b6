// This file keeps the data of the releases out of the zip file that users of the module download.
module github.com/sealmq/sealmq/test/prove/testdata/released
