using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// The name of an export: POOL/VOLUME, followed by ":shared" if other clients may also write to the volume, by
/// ":serial=SERIAL" if it must be one particular volume, by ":guest=NAME" if the client names itself, and by
/// ":incoming=ID" if the client is the destination of a live migration.
/// </summary>
/// <param name="Guest">The name under which all of the client's connections count as one guest, or null.</param>
internal readonly record struct ExportName(string Pool, string Volume, bool IsShared, string? Guest = null)
{
    private const string SharedOption = "shared";
    private const string GuestOption = "guest=";
    private const string SerialOption = "serial=";
    private const string IncomingOption = "incoming=";
    private const int MaxIdentifierLength = 64;

    /// <summary>Whether the client is the destination of a live migration, and brings its source's cache.</summary>
    public bool IsIncoming => Migration is not null;

    /// <summary>The ID that the user has chosen for the migration by which the client arrives, or null.</summary>
    public string? Migration { get; private init; }

    /// <summary>The serial that the volume must have, or null. See <see cref="SerialCheck"/>.</summary>
    public string? Serial { get; private init; }

    /// <returns>The parsed name, or null if the text is not an export name.</returns>
    public static ExportName? Parse(string name)
    {
        if (name.Split('/', 2) is not [string pool, string rest])
        {
            return null;
        }

        // The name of a snapshot may contain colons, so only the known options at the end are split off.
        string[] parts = rest.Split(':');
        int nameParts = parts.Length;
        while (nameParts > 1 && IsOption(parts[nameParts - 1]))
        {
            nameParts--;
        }

        string volume = string.Join(':', parts[..nameParts]);
        bool hasUnknownOption = nameParts > 1 && !parts[0].Contains('@');
        if (pool.Length == 0 || volume.Length == 0 || hasUnknownOption)
        {
            return null;
        }

        ExportName? parsed = new ExportName(pool, volume, IsShared: false);
        foreach (string option in parts[nameParts..])
        {
            parsed = parsed?.WithOption(option);
        }

        return parsed;
    }

    public override string ToString() => $"{Pool}/{Volume}";

    private static bool IsOption(string text) =>
        text == SharedOption
        || text.StartsWith(IncomingOption, StringComparison.Ordinal)
        || text.StartsWith(GuestOption, StringComparison.Ordinal)
        || text.StartsWith(SerialOption, StringComparison.Ordinal);

    private static bool IsIdentifier(string text) =>
        text.Length is > 0 and <= MaxIdentifierLength
        && text.All(static c => char.IsAsciiLetterOrDigit(c) || "-_.".Contains(c));

    /// <returns>Null if the option is invalid, or is a second guest name, serial or migration.</returns>
    private ExportName? WithOption(string option)
    {
        if (option == SharedOption)
        {
            return this with { IsShared = true };
        }

        if (option.StartsWith(IncomingOption, StringComparison.Ordinal))
        {
            string migration = option[IncomingOption.Length..];
            return Migration is null && IsIdentifier(migration) ? this with { Migration = migration } : null;
        }

        if (option.StartsWith(SerialOption, StringComparison.Ordinal))
        {
            string serial = option[SerialOption.Length..];
            return Serial is null && VolumeInfo.IsSerial(serial) ? this with { Serial = serial } : null;
        }

        string guest = option[GuestOption.Length..];
        return Guest is null && IsIdentifier(guest) ? this with { Guest = guest } : null;
    }
}
