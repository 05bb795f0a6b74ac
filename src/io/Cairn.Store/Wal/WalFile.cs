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

    /// <summary>
    /// The path of the file: its number in hexadecimal, followed by a dot and its slot if it has one.
    /// </summary>
    public string Name =>
        Slot is null
            ? string.Create(CultureInfo.InvariantCulture, $"{WalFormat.DirectoryName}/{Number:x12}")
            : string.Create(CultureInfo.InvariantCulture, $"{WalFormat.DirectoryName}/{Number:x12}.{Slot:d6}");

    /// <summary>
    /// Parses a name of the form <c>NUMBER</c> or <c>NUMBER.SLOT</c>, where the number is hexadecimal.
    /// </summary>
    /// <param name="name">The file name, without the directory.</param>
    /// <returns>Null for a spare file or a file that does not belong to the WAL.</returns>
    public static WalFile? Parse(string name)
    {
        string[] parts = name.Split('.');
        if (parts.Length > 2 || parts[0].Length != NumberDigits)
        {
            return null;
        }

        if (!ulong.TryParse(parts[0], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong number))
        {
            return null;
        }

        if (parts.Length == 1)
        {
            return new WalFile(number, Slot: null);
        }

        if (!int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out int slot))
        {
            return null;
        }

        return new WalFile(number, slot);
    }
}
