namespace Cairn.Maps.Volumes;

/// <summary>The rules for the names, IDs and sizes of volumes.</summary>
public static class VolumeNames
{
    public const int BlockBytes = 4096;

    /// <summary>The maximum volume size, 1 EiB.</summary>
    public const ulong MaxSize = 1UL << 60;

    /// <summary>The start of the names of the snapshots by which the copies of a mirrored volume are synchronized.</summary>
    public const string MirrorSnapshotPrefix = "cairn-mirror-";

    private const int IdChars = 32;
    private const int MaxChars = 128;
    private const uint MinObjectBytes = 64 << 10;
    private const uint MaxObjectBytes = 32 << 20;

    public static bool IsMirrorSnapshot(string name) => name.StartsWith(MirrorSnapshotPrefix, StringComparison.Ordinal);

    public static bool IsValidId(string id) => id.Length == IdChars && id.All(char.IsAsciiHexDigitLower);

    /// <summary>
    /// Validates a volume name. Names appear in paths, URIs and unit names, so they must not contain characters that
    /// are special there.
    /// </summary>
    /// <returns>The validation error, or null.</returns>
    public static string? Validate(string name)
    {
        if (HasValidLength(name) && char.IsAsciiLetterOrDigit(name[0]) && name.All(IsVolumeNameChar))
        {
            return null;
        }

        return $"invalid volume name '{name}': it must start with a letter or digit, "
            + $"contain only letters, digits, '-', '_' and '.', and be at most {MaxChars} characters long";
    }

    /// <summary>
    /// Validates a snapshot name. Names that are common in Ceph, such as timestamps, are allowed. A name that consists
    /// only of digits is not, because it could be mistaken for a snapshot ID.
    /// </summary>
    /// <returns>The validation error, or null.</returns>
    public static string? ValidateSnapshot(string name)
    {
        if (HasValidLength(name) && !name.All(char.IsAsciiDigit) && name.All(IsSnapshotNameChar))
        {
            return null;
        }

        return $"invalid snapshot name '{name}': it must contain only letters, digits, '-', '_', '.', '+' and ':', "
            + $"must not be all digits, and must be at most {MaxChars} characters long";
    }

    /// <returns>The validation error, or null.</returns>
    public static string? ValidateSize(ulong size) =>
        size is > 0 and <= MaxSize ? null : $"invalid volume size {(long)size}: it must be between 1 byte and 1 EiB";

    /// <returns>The validation error, or null.</returns>
    public static string? ValidateObjectSize(uint size) =>
        size is >= MinObjectBytes and <= MaxObjectBytes && uint.IsPow2(size)
            ? null
            : $"invalid object size {(int)size}: it must be a power of two between 64 KiB and 32 MiB";

    /// <summary>Rounds a size up to a multiple of <see cref="BlockBytes"/>.</summary>
    public static ulong AlignSize(ulong size) => (size + BlockBytes - 1) / BlockBytes * BlockBytes;

    private static bool HasValidLength(string name) => name.Length is > 0 and <= MaxChars;

    private static bool IsVolumeNameChar(char c) => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.';

    private static bool IsSnapshotNameChar(char c) => IsVolumeNameChar(c) || c is '+' or ':';
}
