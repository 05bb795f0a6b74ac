namespace Cairn.Nbd.Protocol;

/// <summary>The information about an export that is sent to clients.</summary>
internal sealed record ExportInfo(string Name, long Size, bool IsReadOnly)
{
    public const uint MinBlockBytes = 1;
    public const uint BlockBytesPreferred = 4096;

    /// <summary>The maximum payload of one read or write.</summary>
    public const uint MaxPayloadBytes = 32 << 20;

    private const ExportFlags CommonFlags =
        ExportFlags.HasFlags
        | ExportFlags.SendFlush
        | ExportFlags.SendFua
        | ExportFlags.SendTrim
        | ExportFlags.SendWriteZeroes
        | ExportFlags.SendCache
        | ExportFlags.SendFastZero;

    /// <summary>The earlier snapshots, by name. Clients may query what has changed since each of them.</summary>
    public IReadOnlyList<KeyValuePair<string, long>> Snapshots { get; init; } = [];

    /// <summary>Whether the client may use several connections. A write is then visible on all of them.</summary>
    public bool AllowsSeveralConnections { get; init; } = true;

    /// <summary>Returns the transmission flags.</summary>
    /// <param name="structured">
    /// Whether the client negotiated structured replies. Without them, it cannot request an unfragmented read.
    /// </param>
    public ExportFlags GetFlags(bool structured)
    {
        ExportFlags flags = CommonFlags;
        if (structured)
        {
            flags |= ExportFlags.SendDontFragment;
        }

        if (AllowsSeveralConnections)
        {
            flags |= ExportFlags.CanMultiConnect;
        }

        if (IsReadOnly)
        {
            flags |= ExportFlags.ReadOnly;
        }

        return flags;
    }
}
