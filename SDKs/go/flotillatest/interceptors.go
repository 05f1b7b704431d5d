package flotillatest

import "flotilla.example/flotilla"

// Intercept stands for Config.Interceptors among the definitions of New, Replay and CheckDeploy.
func Intercept(list ...flotilla.Interceptor) flotilla.Definition {
	// A node refuses a workflow without a function, and so refuses this definition by name.
	return interceptors{flotilla.NewWorkflow[any, any]("flotillatest.Intercept", 1, nil), list}
}

type interceptors struct {
	flotilla.Definition
	list []flotilla.Interceptor
}

// withInterceptors moves the results of Intercept into the configuration.
func withInterceptors(config flotilla.Config, definitions []flotilla.Definition) (_ flotilla.Config, others []flotilla.Definition) {
	config.Interceptors = append([]flotilla.Interceptor(nil), config.Interceptors...)
	for _, definition := range definitions {
		if given, ok := definition.(interceptors); ok {
			config.Interceptors = append(config.Interceptors, given.list...)
		} else {
			others = append(others, definition)
		}
	}
	return config, others
}
