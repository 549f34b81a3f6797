package object

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/keelson-io/keelson/internal/kube/nested"
)

// extension has the field types of CustomResourceDefinition and APIService, which the table
// lacks because they are not in k8s.io/api. No name has different types in the two.
type extension struct {
	Spec struct {
		Group, Scope, Version                        string
		PreserveUnknownFields, InsecureSkipTLSVerify bool
		GroupPriorityMinimum, VersionPriority        int32
		CABundle                                     []byte
		Service                                      serviceReference
		Names                                        definitionNames
		Versions                                     []definitionVersion
		Conversion                                   struct {
			Strategy string
			Webhook  struct {
				ConversionReviewVersions []string
				ClientConfig             struct {
					URL      string
					CABundle []byte
					Service  serviceReference
				}
			}
		}
	}
	Status struct {
		AcceptedNames  definitionNames
		StoredVersions []string
		Conditions     []struct {
			Type, Status, Reason, Message string
			LastTransitionTime            time.Time
		}
	}
}

type serviceReference struct {
	Namespace, Name, Path string
	Port                  int32
}

type definitionNames struct {
	Plural, Singular, Kind, ListKind string
	ShortNames, Categories           []string
}

type definitionVersion struct {
	Name, DeprecationWarning    string
	Served, Storage, Deprecated bool
	Schema                      struct{ OpenAPIV3Schema jsonSchema }
	SelectableFields            []struct{ JSONPath string }
	Subresources                struct {
		Status struct{}
		Scale  struct{ SpecReplicasPath, StatusReplicasPath, LabelSelectorPath string }
	}
	AdditionalPrinterColumns []struct {
		Name, Type, Format, Description, JSONPath string
		Priority                                  int32
	}
}

type jsonSchema struct {
	Type, Format, Title, Description, Pattern                              string
	Nullable, UniqueItems, ExclusiveMinimum, ExclusiveMaximum              bool
	Minimum, Maximum, MultipleOf                                           float64
	MinLength, MaxLength, MinItems, MaxItems, MinProperties, MaxProperties int64
	Required                                                               []string
	Enum                                                                   []any
	Properties                                                             map[string]jsonSchema
	AllOf, AnyOf, OneOf                                                    []jsonSchema
	Not                                                                    *jsonSchema
	Items, AdditionalProperties                                            *schemaOrOther

	PreserveUnknownFields bool                             `json:"x-kubernetes-preserve-unknown-fields"`
	EmbeddedResource      bool                             `json:"x-kubernetes-embedded-resource"`
	IntOrString           bool                             `json:"x-kubernetes-int-or-string"`
	ListType              string                           `json:"x-kubernetes-list-type"`
	MapType               string                           `json:"x-kubernetes-map-type"`
	ListMapKeys           []string                         `json:"x-kubernetes-list-map-keys"`
	Validations           []struct{ Rule, Message string } `json:"x-kubernetes-validations"`
}

// schemaOrOther is checked only if it is a schema, rather than a list or a boolean.
type schemaOrOther struct{}

func (*schemaOrOther) UnmarshalJSON(data []byte) error {
	if !bytes.HasPrefix(data, []byte("{")) {
		return nil
	}
	return json.Unmarshal(data, new(jsonSchema))
}

// mistypedExtension is mistyped for a CustomResourceDefinition or an APIService.
func (o Object) mistypedExtension() string {
	if path := o.mistyped(0, nested.Map(o.Fields, "metadata")); path != "" {
		return "metadata" + path
	}
	text, err := json.Marshal(withExponents(o.Fields))
	if err == nil {
		err = json.Unmarshal(text, new(extension))
	}
	var wrong *json.UnmarshalTypeError
	switch {
	case errors.As(err, &wrong):
		return wrong.Field
	case err != nil:
		return "caBundle or lastTransitionTime"
	}
	return ""
}

// withExponents returns a copy in which floats stay floats in JSON. json.Marshal would turn 1.0,
// which kube-apiserver refuses for an integer, into 1.
func withExponents(value any) any {
	switch value := value.(type) {
	case float64:
		return json.Number(strconv.FormatFloat(value, 'e', -1, 64))
	case []any:
		items := make([]any, len(value))
		for i, item := range value {
			items[i] = withExponents(item)
		}
		return items
	case map[string]any:
		fields := make(map[string]any, len(value))
		for name, field := range value {
			fields[name] = withExponents(field)
		}
		return fields
	}
	return value
}
