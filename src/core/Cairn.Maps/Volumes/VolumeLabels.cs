namespace Cairn.Maps.Volumes;

/// <summary>The names of the volume labels that have a meaning to the monitors.</summary>
public static class VolumeLabels
{
    /// <summary>
    /// The Kubernetes driver sets this label on every volume that it creates. Kubernetes refers to such a volume by its
    /// pool and its ID, so it cannot be moved.
    /// </summary>
    public const string CsiRequest = "csi/request";
}
