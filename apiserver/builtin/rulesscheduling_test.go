package builtin_test

func schedulingRules() []rules {
	return []rules{{
		valid: "apiVersion: scheduling.k8s.io/v1beta1\nkind: PodGroup\nmetadata: {name: train}\nspec: {schedulingPolicy: {gang: {minCount: 4}}, schedulingConstraints: {topology: [{key: rack}]}, workloadRef: {workloadName: w, templateName: t}}\n",
		creates: []rule{
			{"{spec: {schedulingPolicy: {gang: {minCount: 0}}}}", []string{"spec.schedulingPolicy.gang.minCount: Invalid value: 0: must be greater than or equal to 1"}},
			{"{spec: {schedulingPolicy: {gang: null}}}", []string{"spec.schedulingPolicy: Invalid value: \"\": must specify one of: `basic`, `gang`"}},
			{"{spec: {schedulingPolicy: {gang: null, basic: {}}}}", nil},
			{"{spec: {schedulingPolicy: {basic: {}}}}", []string{"spec.schedulingPolicy: Invalid value: \"basic, gang\": must specify exactly one of: `basic`, `gang`"}},
			{"{spec: {schedulingConstraints: {topology: [{key: a}, {key: 'b c'}]}}}", []string{"spec.schedulingConstraints.topology: Too many: 2: must have at most 1 item", `spec.schedulingConstraints.topology[1].key: Invalid value: "b c"`}},
			{"{spec: {disruptionMode: {single: {}, all: {}}}}", []string{"spec.disruptionMode: Invalid value: \"single, all\": must specify exactly one of: `single`, `all`"}},
			{"{spec: {resourceClaims: [{name: gpu}]}}",
				[]string{"spec.resourceClaims: Forbidden: not supported: name one shared ResourceClaim"}},
			{"{spec: {parentCompositePodGroupName: all}}",
				[]string{"spec.parentCompositePodGroupName: Forbidden: composite PodGroups are not supported"}},
			{"{spec: {preemptionPolicy: Never}}", []string{"spec.preemptionPolicy: Forbidden: not supported: set it on the pods"}},
			{"{spec: {priority: 1000000001}}", []string{"spec.priority: Invalid value: 1000000001: must be less than or equal to 1000000000"}},
			{"{spec: {workloadRef: {templateName: ''}}}", []string{"spec.workloadRef.templateName: Required value"}},
		},
		updates: []rule{
			{"{spec: {schedulingPolicy: {gang: {minCount: 2}}}}", nil},
			{"{spec: {schedulingPolicy: {gang: null, basic: {}}}}", []string{"spec.schedulingPolicy.basic: Invalid value", "spec.schedulingPolicy.gang: Invalid value"}},
			{"{spec: {schedulingConstraints: null}}", []string{"spec.schedulingConstraints: Invalid value: null: field is immutable"}},
			{"{spec: {disruptionMode: {single: null, all: {}}}}", []string{"spec.disruptionMode: Invalid value"}},
			{"{spec: {workloadRef: {workloadName: v}}}", []string{"spec.workloadRef: Invalid value"}},
		},
	}, {
		valid: "apiVersion: scheduling.k8s.io/v1beta1\nkind: Workload\nmetadata: {name: train}\nspec: {controllerRef: {kind: Job, apiGroup: batch, name: train}, podGroupTemplates: [{name: worker, schedulingPolicy: {gang: {minCount: 4}}}]}\n",
		creates: []rule{
			{"{spec: {podGroupTemplates: null}}", []string{"spec.podGroupTemplates: Required value: must have at least one item"}},
			{"{spec: {podGroupTemplates: [{name: a, schedulingPolicy: {basic: {}}}, {name: a, schedulingPolicy: {}}]}}", []string{`spec.podGroupTemplates[1].name: Duplicate value: "a"`, "spec.podGroupTemplates[1].schedulingPolicy: Invalid value"}},
			{"{spec: {controllerRef: {name: a/b}}}", []string{`spec.controllerRef.name: Invalid value: "a/b"`}},
			{"{spec: {compositePodGroupTemplates: [{name: a, schedulingPolicy: {}}]}}",
				[]string{"spec.compositePodGroupTemplates: Forbidden: composite PodGroups are not supported"}},
		},
		updates: []rule{
			{"{spec: {podGroupTemplates: [{name: worker, schedulingPolicy: {gang: {minCount: 2}}}]}}", nil},
			{"{spec: {podGroupTemplates: [{name: other, schedulingPolicy: {gang: {minCount: 4}}}]}}", []string{"spec.podGroupTemplates[0].name: Invalid value"}},
			{"{spec: {podGroupTemplates: [{name: worker, schedulingPolicy: {basic: {}}}, {name: b, schedulingPolicy: {basic: {}}}]}}", []string{"spec.podGroupTemplates: Forbidden: templates may not be added or removed"}},
			{"{spec: {controllerRef: null}}", []string{"spec.controllerRef: Invalid value"}},
		},
	}}
}
