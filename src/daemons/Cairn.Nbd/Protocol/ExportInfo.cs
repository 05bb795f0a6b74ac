namespace Cairn.Nbd.Protocol;

/// <summary>What clients are told of an export.</summary>
internal sealed record ExportInfo(string Name, long Size, bool IsReadOnly)
{
    /// <summary>Earlier snapshots, by name: clients may ask what changed since.</summary>
    public IReadOnlyList<KeyValuePair<string, long>> Snapshots { get; init; } = [];

    public const uint BlockBytesMin = 1;
    public const uint BlockBytesPreferred = 4096;

    /// <summary>The most data of one read or write.</summary>
    public const uint PayloadBytesMax = 32 << 20;

    /// <summary>
    /// The export's flags. They hold with any number of connections, because an answered write is durable for all of them at once.
    /// </summary>
    /// <param name="structured">
    /// Whether the client understands structured replies. Without them it can't ask for an unfragmented one.
    /// </param>
    public ExportFlags Flags(bool structured) =>
        ExportFlags.HasFlags | ExportFlags.SendFlush | ExportFlags.SendFua | ExportFlags.SendTrim | ExportFlags.SendWriteZeroes
        | ExportFlags.CanMultiConnect | ExportFlags.SendCache | ExportFlags.SendFastZero
        | (structured ? ExportFlags.SendDontFragment : 0) | (IsReadOnly ? ExportFlags.ReadOnly : 0);
}
