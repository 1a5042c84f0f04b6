package postgres

import (
	"fmt"
	"reflect"
)

// avoidSimpleProtocol returns the arguments with which a pgx.Tx keeps values out of the text of a statement.
//
// In the mode "simple protocol", pgx puts them into the text, which PostgreSQL logs if the statement fails. A first
// argument can choose the mode "exec" instead, which also takes one round trip and prepares nothing in a pooler. This
// package does not import pgx, so it reaches tx.Conn().Config().DefaultQueryExecMode by reflection.
func avoidSimpleProtocol(tx any, args []any) []any {
	conn := callGetter(reflect.ValueOf(tx).MethodByName("Conn"))
	if !conn.IsValid() {
		return args
	}
	config := reflect.Indirect(callGetter(conn.MethodByName("Config")))
	if config.Kind() != reflect.Struct {
		return args
	}
	mode := config.FieldByName("DefaultQueryExecMode")
	if !mode.CanInt() || fmt.Sprint(mode) != "simple protocol" {
		return args
	}
	const modeExec = 4
	return append([]any{reflect.ValueOf(modeExec).Convert(mode.Type()).Interface()}, args...)
}

// callGetter returns the pointer that a method without parameters returns. For any other method, and for a nil pointer,
// it returns the zero Value.
func callGetter(method reflect.Value) reflect.Value {
	if !method.IsValid() || method.Type().NumIn() != 0 || method.Type().NumOut() != 1 {
		return reflect.Value{}
	}
	if result := method.Call(nil)[0]; result.Kind() == reflect.Pointer && !result.IsNil() {
		return result
	}
	return reflect.Value{}
}
