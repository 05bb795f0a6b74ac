using System.Globalization;

namespace Cairn.Store.Wal;

/// <summary>One file of the WAL.</summary>
/// <param name="Slot">
/// The segment that the file becomes when the WAL no longer needs it, or null for a dedicated WAL file. Extents may
/// refer to its data before then.
/// </param>
internal sealed record WalFile(ulong Number, int? Slot)
{
    private const int NumberDigits = 12;

    public string Name =>
        string.Create(
            CultureInfo.InvariantCulture,
            $"{WalFormat.DirectoryName}/{Number:x12}{(Slot is null ? "" : ".")}{Slot:d6}"
        );

    /// <param name="name">The file name, without the directory.</param>
    /// <returns>Null for a spare file or a file that does not belong to the WAL.</returns>
    public static WalFile? Parse(string name)
    {
        string[] parts = name.Split('.');
        int slot = 0;
        return
            parts.Length <= 2
            && parts[0].Length == NumberDigits
            && ulong.TryParse(parts[0], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong number)
            && (parts.Length == 1 || int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out slot))
            ? new WalFile(number, parts.Length == 1 ? null : slot)
            : null;
    }
}
