namespace Cairn.Maps.Namespaces;

/// <summary>
/// The namespace that stores a volume's data. Only the writers listed in the map can write it, so a write that was in
/// flight when the volume was removed cannot create an orphaned object.
/// </summary>
public static class VolumeNamespace
{
    public const string Prefix = "volume:";

    public static string GetName(string volumeId) => Prefix + volumeId;

    public static bool IsVolume(string ns) => ns.StartsWith(Prefix, StringComparison.Ordinal);

    internal static string FormatNotLockedError(string ns) =>
        $"namespace '{ns}' belongs to a volume and is not locked for writing";
}
