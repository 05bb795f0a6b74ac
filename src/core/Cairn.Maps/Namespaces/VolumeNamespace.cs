using System.Globalization;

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

    /// <summary>Returns the name of a volume's object. They are numbered in the order of their offsets.</summary>
    public static string GetObjectName(long number) => number.ToString("x16", CultureInfo.InvariantCulture);

    /// <summary>Accepts only the names that <see cref="GetObjectName"/> returns.</summary>
    public static bool TryParseObjectName(string name, out long number)
    {
        bool isNumber = long.TryParse(name, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out number);
        return isNumber && number >= 0 && name == GetObjectName(number);
    }

    internal static string FormatNotLockedError(string ns) =>
        $"namespace '{ns}' belongs to a volume and is not locked for writing";
}
