using System.Globalization;

namespace Cairn.Store.Wal;

/// <summary>One file of the WAL.</summary>
/// <param name="Slot">
/// The segment that the file becomes when the WAL moves on. Extents already refer to its data before that. It is null if the file belongs
/// to the WAL alone.
/// </param>
internal sealed record WalFile(ulong Number, int? Slot)
{
    private const int NumberDigits = 12;

    public string Name =>
        string.Create(CultureInfo.InvariantCulture, $"{WalFormat.Folder}/{Number:x12}{(Slot is null ? "" : ".")}{Slot:d6}");

    /// <param name="name">The file's name, without the folder.</param>
    /// <returns>Null for a spare, or for a file that is not the WAL's.</returns>
    public static WalFile? Parse(string name)
    {
        string[] parts = name.Split('.');
        int slot = 0;
        return parts.Length <= 2 && parts[0].Length == NumberDigits
            && ulong.TryParse(parts[0], NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong number)
            && (parts.Length == 1 || int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out slot))
            ? new WalFile(number, parts.Length == 1 ? null : slot)
            : null;
    }
}
