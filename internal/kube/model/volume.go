package model

import "github.com/keelson-io/keelson/internal/kube/nested"

// Fields in the spec of a volume and of a StatefulSet.
const (
	ReclaimPolicyField   = "persistentVolumeReclaimPolicy"
	RetentionPolicyField = "persistentVolumeClaimRetentionPolicy"
)

// VolumeOf returns the name of a claim's volume, or "" if it has none yet.
func VolumeOf(claim map[string]any) string { return nested.String(claim, "spec", "volumeName") }

// ClaimUID returns the UID of the claim to which a volume is or was bound.
func ClaimUID(volume map[string]any) string { return nested.String(volume, "spec", "claimRef", "uid") }

// ReclaimPolicy says what happens to a volume when its claim is deleted.
func ReclaimPolicy(volume map[string]any) string {
	return nested.String(volume, "spec", ReclaimPolicyField)
}

// Retained reports whether a volume outlives its claim.
func Retained(volume map[string]any) bool { return ReclaimPolicy(volume) == "Retain" }

// Released reports whether the volume's claim is gone. A volume that could not be deleted stays
// Failed, even after its policy is changed to Retain.
func Released(volume map[string]any) bool {
	phase := nested.String(volume, "status", "phase")
	return phase == "Released" || phase == "Failed"
}

// DeletesClaims reports whether a StatefulSet deletes its claims whenDeleted or whenScaled.
func DeletesClaims(set map[string]any, when string) bool {
	return nested.String(set, "spec", RetentionPolicyField, when) == "Delete" && len(nested.List(set, "spec", "volumeClaimTemplates")) > 0
}
