using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Log;

/// <summary>A remembered request, in 48 bytes. While its entry is in the log, the slot also says where the rest is in its block.</summary>
/// <param name="at">Where the rest begins, for an entry.</param>
/// <param name="older">How many slots back the previous request of the same hash bucket is.</param>
internal readonly struct LogSlot(DupEntry dup, LogEntryKind kind, int at, uint older)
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

    public int At { get; } = at;

    public uint Older { get; } = older;

    public DupEntry ToDup() => new(Version, Request, Status);
}
