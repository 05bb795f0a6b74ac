using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Mirroring;

/// <summary>The names that a standby gets if another volume in its pool has the name of its source.</summary>
internal static class StandbyNames
{
    private const int IdDigits = 8;

    /// <summary>This leaves room for a suffix within the longest valid name.</summary>
    private const int MaxStemLength = 100;

    /// <summary>Returns POOL.NAME, for a volume whose name is also used in another pool.</summary>
    public static string GetQualifiedName(VolumeInfo source)
    {
        string name = $"{source.Pool}.{source.Name}";
        return VolumeNames.Validate(name) is null ? name : $"{GetStem(source)}.{source.OriginalId[..IdDigits]}";
    }

    /// <summary>Returns the name under which a standby waits for the new name of its source to become free.</summary>
    public static string GetInterimName(VolumeInfo source) =>
        $"{GetStem(source)}.renaming-{source.OriginalId[..IdDigits]}";

    private static string GetStem(VolumeInfo source) => source.Name[..Math.Min(source.Name.Length, MaxStemLength)];
}
