using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>
/// The server side of the fixed newstyle handshake. It consumes bytes and returns the next step. It never blocks and
/// does no I/O, so tests can feed it arbitrary input.
/// </summary>
/// <param name="requiresTls">
/// Whether the client may only request TLS or abort until <see cref="OnTlsStarted"/> is called.
/// </param>
internal sealed class NbdHandshake(bool requiresTls)
{
    /// <summary>
    /// Large enough for the longest export name and a few metadata contexts. A longer option is read and rejected.
    /// </summary>
    public const int MaxOptionBytes = 16 << 10;

    private const string AllocationContext = "base:allocation";
    private const string DirtyBitmapPrefix = "qemu:dirty-bitmap:";
    private const int OptionHeaderBytes = 16;
    private const ushort FixedNewstyle = 1;
    private const ushort NoZeroes = 2;

    private State _state = State.Flags;
    private OptionCode _option;
    private long _remaining;
    private bool _hasTls;
    private bool _omitsZeroes;
    private bool _structured;
    private string? _contextExport;
    private bool _hasAllocation;
    private ImmutableArray<DirtyBitmapContext> _dirtyBitmaps;
    private IReadOnlyList<InfoKind> _bytesNeeded = [];
    private IReadOnlyList<string> _queries = [];
    private string _export = "";

    private enum State
    {
        Flags,
        Header,
        Data,
        Skipping,
        AwaitingLookup,
    }

    public static ReadOnlyMemory<byte> Greeting { get; } = OptionWriter.BuildGreeting(FixedNewstyle | NoZeroes);

    /// <summary>
    /// The number of bytes to pass to <see cref="Process"/> next. If 0, it continues with the data it has.
    /// </summary>
    public int BytesNeeded =>
        _state switch
        {
            State.Flags => sizeof(uint),
            State.Header => OptionHeaderBytes,
            _ => (int)Math.Min(_remaining, MaxOptionBytes),
        };

    public HandshakeStep Process(ReadOnlySpan<byte> bytes)
    {
        switch (_state)
        {
            case State.Flags:
                uint flags = BinaryPrimitives.ReadUInt32BigEndian(bytes);
                _omitsZeroes = (flags & NoZeroes) != 0;
                _state = State.Header;
                return (flags & ~(uint)(FixedNewstyle | NoZeroes)) == 0
                    ? new ContinueStep(default(ReadOnlyMemory<byte>))
                    : new DisconnectStep(default(ReadOnlyMemory<byte>));
            case State.Header:
                if (BinaryPrimitives.ReadUInt64BigEndian(bytes) != OptionWriter.OptionMagic)
                {
                    return new DisconnectStep(default(ReadOnlyMemory<byte>));
                }

                _option = (OptionCode)BinaryPrimitives.ReadUInt32BigEndian(bytes[8..]);
                _remaining = BinaryPrimitives.ReadUInt32BigEndian(bytes[12..]);
                _state = _remaining > MaxOptionBytes ? State.Skipping : State.Data;
                return new ContinueStep(default(ReadOnlyMemory<byte>));
            case State.Skipping:
                _remaining -= bytes.Length;
                return _remaining > 0
                    ? new ContinueStep(default(ReadOnlyMemory<byte>))
                    : Reject(
                        OptionReplyType.TooBig,
                        $"the option exceeds the maximum length of {MaxOptionBytes} bytes"
                    );
            default:
                return HandleOption(bytes);
        }
    }

    /// <summary>
    /// Records that TLS has been established. Everything negotiated earlier is discarded, because an attacker may have
    /// tampered with it.
    /// </summary>
    public void OnTlsStarted()
    {
        (_hasTls, _structured, _contextExport, _state) = (true, false, null, State.Header);
    }

    /// <summary>Continues with the export that was looked up.</summary>
    public HandshakeStep OnExportFound(ExportInfo export)
    {
        switch (_option)
        {
            case OptionCode.ExportName:
                OptionWriter old = new OptionWriter().Add((ulong)export.Size).Add((ushort)export.GetFlags(_structured));
                return new StartTransmissionStep(
                    (_omitsZeroes ? old : old.AddZeroes(124)).Written,
                    GetNegotiatedOptions(_export)
                );
            case OptionCode.Info:
                return ReplyAndContinue(WriteInfoReplies(export).AddReply(_option, OptionReplyType.Ack));
            case OptionCode.Go:
                return new StartTransmissionStep(
                    WriteInfoReplies(export).AddReply(_option, OptionReplyType.Ack).Written,
                    GetNegotiatedOptions(_export)
                );
            default:
                return ReplyAndContinue(WriteMetaContextReplies(export).AddReply(_option, OptionReplyType.Ack));
        }
    }

    /// <summary>Rejects the current option.</summary>
    /// <param name="reply">The error reply type.</param>
    /// <param name="reason">The human-readable error message.</param>
    public HandshakeStep Reject(OptionReplyType reply, string reason) =>
        // NBD_OPT_EXPORT_NAME has no way to report an error.
        _option == OptionCode.ExportName
            ? new DisconnectStep(default(ReadOnlyMemory<byte>))
            : ReplyWithError(reply, reason);

    /// <summary>
    /// Continues with one part of the list of exports. After the last part, the next option can be read.
    /// </summary>
    public HandshakeStep OnExportsListed(IEnumerable<string> names, bool isLast = true)
    {
        OptionWriter list = new();
        foreach (string name in names)
        {
            list.AddReply(_option, OptionReplyType.Server, new OptionWriter().AddLengthPrefixed(name));
        }

        return isLast ? ReplyAndContinue(list.AddReply(_option, OptionReplyType.Ack)) : new ContinueStep(list.Written);
    }

    private HandshakeStep HandleOption(ReadOnlySpan<byte> data)
    {
        if (requiresTls && !_hasTls && _option is not (OptionCode.StartTls or OptionCode.Abort))
        {
            return Reject(OptionReplyType.TlsRequired, "this server requires TLS");
        }

        switch (_option)
        {
            case OptionCode.ExportName:
                return BeginExportLookup(Encoding.UTF8.GetString(data), isForTransmission: true);
            case OptionCode.Abort:
                return new DisconnectStep(new OptionWriter().AddReply(_option, OptionReplyType.Ack).Written);
            case OptionCode.StartTls when !requiresTls:
                return ReplyWithError(OptionReplyType.Policy, "TLS is not enabled for local connections");
            case OptionCode.StartTls when !_hasTls && data.IsEmpty:
                return new StartTlsStep(new OptionWriter().AddReply(_option, OptionReplyType.Ack).Written);
            case OptionCode.StructuredReply when data.IsEmpty:
                _structured = true;
                return ReplyAndContinue(new OptionWriter().AddReply(_option, OptionReplyType.Ack));
            case OptionCode.List when data.IsEmpty:
                _state = State.AwaitingLookup;
                return new ListExportsStep();
            case OptionCode.Info or OptionCode.Go:
                return HandleInfoOption(new OptionReader(data));
            case OptionCode.ListMetaContext or OptionCode.SetMetaContext:
                return HandleMetaContextOption(new OptionReader(data));
            case OptionCode.StartTls or OptionCode.StructuredReply or OptionCode.List:
                return ReplyWithError(OptionReplyType.Invalid, "the option is malformed or is not valid in this state");
            default:
                return ReplyWithError(OptionReplyType.Unsupported, "unsupported option");
        }
    }

    private HandshakeStep HandleInfoOption(OptionReader data)
    {
        string name = data.ReadString();
        InfoKind[] requested = new InfoKind[data.ReadUInt16()];
        for (int i = 0; i < requested.Length; i++)
        {
            requested[i] = (InfoKind)data.ReadUInt16();
        }

        _bytesNeeded = requested;
        return data.IsComplete
            ? BeginExportLookup(name, isForTransmission: _option == OptionCode.Go)
            : ReplyWithError(OptionReplyType.Invalid, "the option is malformed");
    }

    private HandshakeStep HandleMetaContextOption(OptionReader data)
    {
        string name = data.ReadString();
        // Each query takes at least four bytes, so a larger count cannot be valid.
        uint count = Math.Min(data.ReadUInt32(), MaxOptionBytes);
        List<string> queries = [];
        for (uint i = 0; i < count; i++)
        {
            queries.Add(data.ReadString());
        }

        _contextExport = _option == OptionCode.SetMetaContext ? null : _contextExport;
        _queries = queries;
        return !data.IsComplete || !_structured
            ? ReplyWithError(
                OptionReplyType.Invalid,
                "the option is malformed, or structured replies have not been negotiated"
            )
            : BeginExportLookup(name, isForTransmission: false) with
            {
                IncludeSnapshots =
                    queries.Exists(static q => q.StartsWith("qemu:", StringComparison.Ordinal))
                    || (queries.Count == 0 && _option == OptionCode.ListMetaContext),
            };
    }

    private FindExportStep BeginExportLookup(string name, bool isForTransmission)
    {
        _state = State.AwaitingLookup;
        _export = name;
        return new FindExportStep(name, isForTransmission);
    }

    private OptionWriter WriteInfoReplies(ExportInfo export)
    {
        OptionWriter replies = new OptionWriter().AddReply(
            _option,
            OptionReplyType.Info,
            new OptionWriter()
                .Add((ushort)InfoKind.Export)
                .Add((ulong)export.Size)
                .Add((ushort)export.GetFlags(_structured))
        );
        if (_bytesNeeded.Contains(InfoKind.Name))
        {
            replies.AddReply(
                _option,
                OptionReplyType.Info,
                new OptionWriter().Add((ushort)InfoKind.Name).Add(export.Name)
            );
        }

        return replies.AddReply(
            _option,
            OptionReplyType.Info,
            new OptionWriter()
                .Add((ushort)InfoKind.BlockSize)
                .Add(ExportInfo.MinBlockBytes)
                .Add(ExportInfo.BlockBytesPreferred)
                .Add(ExportInfo.MaxPayloadBytes)
        );
    }

    /// <summary>
    /// Replies to a metadata context query. The contexts are block allocation and, for backup software, the changes
    /// since each snapshot. A context matches by its full name, and in a listing also by a prefix. A listing without a
    /// query returns all contexts.
    /// </summary>
    private OptionWriter WriteMetaContextReplies(ExportInfo export)
    {
        OptionWriter replies = new();
        bool isList = _option == OptionCode.ListMetaContext;
        List<DirtyBitmapContext> changes = [];
        bool hasAllocation = Add(AllocationContext, ReplyEncoder.AllocationId);
        uint id = ReplyEncoder.AllocationId;
        foreach ((string name, long since) in export.Snapshots)
        {
            if (Add(DirtyBitmapPrefix + name, ++id))
            {
                changes.Add(new DirtyBitmapContext(id, since));
            }
        }

        if (!isList)
        {
            (_contextExport, _hasAllocation, _dirtyBitmaps) = (
                _export,
                hasAllocation,
                changes.Count > 0 ? [.. changes] : default
            );
        }

        return replies;

        bool Add(string context, uint number)
        {
            bool isMatch =
                _queries.Contains(context)
                || (
                    isList
                    && (
                        _queries.Count == 0
                        || _queries.Any(q => q.EndsWith(':') && context.StartsWith(q, StringComparison.Ordinal))
                    )
                );
            if (isMatch)
            {
                replies.AddReply(
                    _option,
                    OptionReplyType.MetaContext,
                    new OptionWriter().Add(isList ? 0 : number).Add(context)
                );
            }

            return isMatch;
        }
    }

    // Contexts that were selected for one export do not apply to another.
    private NegotiatedOptions GetNegotiatedOptions(string export) =>
        _contextExport == export
            ? new(_structured, _hasAllocation) { DirtyBitmaps = _dirtyBitmaps }
            : new(_structured, false);

    private ContinueStep ReplyWithError(OptionReplyType reply, string text) =>
        ReplyAndContinue(new OptionWriter().AddReply(_option, reply, text));

    private ContinueStep ReplyAndContinue(OptionWriter replies)
    {
        _state = State.Header;
        return new ContinueStep(replies.Written);
    }
}
