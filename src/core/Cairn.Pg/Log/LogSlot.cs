using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Log;

/// <summary>
/// A tracked request, in 48 bytes. While its entry is in the log, the slot also holds the offset of the entry's
/// remaining fields in its block.
/// </summary>
/// <param name="overflowOffset">For a log entry, the offset of its remaining fields.</param>
/// <param name="chainDistance">The distance in slots to the previous request in the same hash bucket.</param>
internal readonly struct LogSlot(DupEntry dup, LogEntryKind kind, int overflowOffset, uint chainDistance)
{
    public const int Bytes = 48;

    private readonly ulong _version = dup.Version.Version;
    private readonly ulong _client = dup.Request.Client;
    private readonly ulong _sequence = dup.Request.Sequence;
    private readonly uint _sender = dup.Request.Sender;
    private readonly uint _epoch = dup.Version.Epoch.Value;
    private readonly byte _status = (byte)dup.Status;

    public Eversion Version => new(new Epoch(_epoch), _version);

    public RequestId Request => new(_client, _sequence, _sender);

    public OpStatus Status => (OpStatus)_status;

    public LogEntryKind Kind { get; } = kind;

    public int OverflowOffset { get; } = overflowOffset;

    public uint ChainDistance { get; } = chainDistance;

    public DupEntry ToDup() => new(Version, Request, Status);
}
