using System.Globalization;

namespace Cairn.Store.Wal;

/// <summary>One file of the WAL.</summary>
/// <param name="Slot">
/// The segment it is, when the WAL has gone on: extents refer to data in it meanwhile. Null: it is the WAL's only.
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
