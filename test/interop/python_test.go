package interop

import "testing"

func TestBoto3(t *testing.T) {
	t.Parallel()
	runPythonTests(t, "boto", "python/test_boto3.py")
}

func TestPythonStandardLibrary(t *testing.T) {
	t.Parallel()
	runPythonTests(t, "urllib", "python/test_urllib.py")
}

func TestGeneratedClient(t *testing.T) {
	t.Parallel()
	needProgram(t, "java")
	dir := t.TempDir()
	start(t, command(nil, "env", "JAVA_TOOL_OPTIONS=-XX:TieredStopAtLevel=1 -XX:+UseSerialGC", "openapi-generator-cli",
		"generate", "--additional-properties=generateSourceCodeOnly=true",
		"-g", "python", "-i", repository+"/docs/reference/openapi.json", "-o", dir)).wait(t)
	startService(t, "generated").run(t, "env", "PYTHONPATH="+dir, "python3", "-B", "python/test_generated.py").wait(t)
}

func runPythonTests(t *testing.T, name, file string) {
	tests := startService(t, name).run(t, "python3", file, "--verbose")
	converse(tests.context(t), t, name)
	tests.wait(t)
	t.Log("\n" + tests.stderr.String())
	drained(t, name+".inbox")
}
