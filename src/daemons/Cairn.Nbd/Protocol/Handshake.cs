using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>
/// The server's side of the "fixed newstyle" handshake. It takes bytes, and returns what to do next. It never waits and knows no socket, so
/// that a test can feed it anything.
/// </summary>
/// <param name="needsTls">Until <see cref="TlsStarted"/> a client may only ask for TLS, or leave.</param>
internal sealed class Handshake(bool needsTls)
{
    /// <summary>Room for the longest name and a few contexts. A longer option is read and refused.</summary>
    public const int OptionBytesMax = 16 << 10;

    private const string Allocation = "base:allocation";
    private const string Changes = "qemu:dirty-bitmap:";
    private const int OptionHeaderBytes = 16;
    private const ushort FixedNewstyle = 1;
    private const ushort NoZeroes = 2;

    private State _state = State.Flags;
    private OptionCode _option;
    private long _left;
    private bool _hasTls;
    private bool _omitsZeroes;
    private bool _structured;
    private string? _contextExport;
    private bool _hasAllocation;
    private ImmutableArray<ChangeContext> _changes;
    private IReadOnlyList<InfoKind> _wanted = [];
    private IReadOnlyList<string> _queries = [];
    private string _export = "";

    private enum State
    {
        Flags,
        Header,
        Data,
        Skipping,
        Asking,
    }

    public static ReadOnlyMemory<byte> Greeting { get; } = OptionWriter.Greeting(FixedNewstyle | NoZeroes);

    /// <summary>How many bytes to pass to <see cref="Take"/> next. With 0, it continues with what it has.</summary>
    public int Wanted => _state switch
    {
        State.Flags => sizeof(uint),
        State.Header => OptionHeaderBytes,
        _ => (int)Math.Min(_left, OptionBytesMax),
    };

    public HandshakeStep Take(ReadOnlySpan<byte> bytes)
    {
        switch (_state)
        {
            case State.Flags:
                uint flags = BinaryPrimitives.ReadUInt32BigEndian(bytes);
                _omitsZeroes = (flags & NoZeroes) != 0;
                _state = State.Header;
                return (flags & ~(uint)(FixedNewstyle | NoZeroes)) == 0
                    ? new ReadOn(default(ReadOnlyMemory<byte>))
                    : new HangUp(default(ReadOnlyMemory<byte>));
            case State.Header:
                if (BinaryPrimitives.ReadUInt64BigEndian(bytes) != OptionWriter.OptionMagic)
                {
                    return new HangUp(default(ReadOnlyMemory<byte>));
                }

                _option = (OptionCode)BinaryPrimitives.ReadUInt32BigEndian(bytes[8..]);
                _left = BinaryPrimitives.ReadUInt32BigEndian(bytes[12..]);
                _state = _left > OptionBytesMax ? State.Skipping : State.Data;
                return new ReadOn(default(ReadOnlyMemory<byte>));
            case State.Skipping:
                _left -= bytes.Length;
                return _left > 0
                    ? new ReadOn(default(ReadOnlyMemory<byte>))
                    : Refuse(OptionReply.TooBig, $"an option has {OptionBytesMax} bytes at most");
            default:
                return Decide(bytes);
        }
    }

    /// <summary>
    /// Notes that the connection has TLS now. Everything negotiated before is discarded, because an attacker may have tampered with it.
    /// </summary>
    public void TlsStarted()
    {
        (_hasTls, _structured, _contextExport, _state) = (true, false, null, State.Header);
    }

    /// <summary>Continues with the export that was looked up.</summary>
    public HandshakeStep Found(ExportInfo export)
    {
        switch (_option)
        {
            case OptionCode.ExportName:
                OptionWriter old = new OptionWriter().Add((ulong)export.Size).Add((ushort)export.Flags(_structured));
                return new Transmit((_omitsZeroes ? old : old.AddZeroes(124)).Written, TermsFor(_export));
            case OptionCode.Info:
                return Next(Describe(export).Reply(_option, OptionReply.Ack));
            case OptionCode.Go:
                return new Transmit(Describe(export).Reply(_option, OptionReply.Ack).Written, TermsFor(_export));
            default:
                return Next(Contexts(export).Reply(_option, OptionReply.Ack));
        }
    }

    /// <summary>Refuses the export.</summary>
    /// <param name="reply">The reason as a code, for programs.</param>
    /// <param name="reason">The reason as text, for people.</param>
    public HandshakeStep Refuse(OptionReply reply, string reason) =>
        // The oldest option has no way to report an error.
        _option == OptionCode.ExportName ? new HangUp(default(ReadOnlyMemory<byte>)) : Answer(reply, reason);

    public HandshakeStep Listed(IEnumerable<string> names)
    {
        OptionWriter list = new();
        foreach (string name in names)
        {
            list.Reply(_option, OptionReply.Server, new OptionWriter().AddWithLength(name));
        }

        return Next(list.Reply(_option, OptionReply.Ack));
    }

    private HandshakeStep Decide(ReadOnlySpan<byte> data)
    {
        if (needsTls && !_hasTls && _option is not (OptionCode.StartTls or OptionCode.Abort))
        {
            return Refuse(OptionReply.TlsRequired, "this server talks TLS only");
        }

        switch (_option)
        {
            case OptionCode.ExportName:
                return Find(Encoding.UTF8.GetString(data), isToUse: true);
            case OptionCode.Abort:
                return new HangUp(new OptionWriter().Reply(_option, OptionReply.Ack).Written);
            case OptionCode.StartTls when !needsTls:
                return Answer(OptionReply.Policy, "there is no TLS here: this is a connection within one machine");
            case OptionCode.StartTls when !_hasTls && data.IsEmpty:
                return new UpgradeToTls(new OptionWriter().Reply(_option, OptionReply.Ack).Written);
            case OptionCode.StructuredReply when data.IsEmpty:
                _structured = true;
                return Next(new OptionWriter().Reply(_option, OptionReply.Ack));
            case OptionCode.List when data.IsEmpty:
                _state = State.Asking;
                return new ListExports();
            case OptionCode.Info or OptionCode.Go:
                return DecideInfo(new OptionData(data));
            case OptionCode.ListMetaContext or OptionCode.SetMetaContext:
                return DecideContexts(new OptionData(data));
            case OptionCode.StartTls or OptionCode.StructuredReply or OptionCode.List:
                return Answer(OptionReply.Invalid, "the option is malformed, or comes at the wrong time");
            default:
                return Answer(OptionReply.Unsupported, "this server does not know the option");
        }
    }

    private HandshakeStep DecideInfo(OptionData data)
    {
        string name = data.Text();
        InfoKind[] wanted = new InfoKind[data.UInt16()];
        for (int i = 0; i < wanted.Length; i++)
        {
            wanted[i] = (InfoKind)data.UInt16();
        }

        _wanted = wanted;
        return data.IsWhole ? Find(name, isToUse: _option == OptionCode.Go) : Answer(OptionReply.Invalid, "the option is malformed");
    }

    private HandshakeStep DecideContexts(OptionData data)
    {
        string name = data.Text();
        // Each query takes at least four bytes, so a larger count can't be true.
        uint count = Math.Min(data.UInt32(), OptionBytesMax);
        List<string> queries = [];
        for (uint i = 0; i < count; i++)
        {
            queries.Add(data.Text());
        }

        _contextExport = _option == OptionCode.SetMetaContext ? null : _contextExport;
        _queries = queries;
        return !data.IsWhole || !_structured
            ? Answer(OptionReply.Invalid, "the option is malformed, or comes before structured replies were asked for")
            : Find(name, isToUse: false) with
            {
                HasToTellSnapshots = queries.Exists(static q => q.StartsWith("qemu:", StringComparison.Ordinal))
                    || (queries.Count == 0 && _option == OptionCode.ListMetaContext),
            };
    }

    private FindExport Find(string name, bool isToUse)
    {
        _state = State.Asking;
        _export = name;
        return new FindExport(name, isToUse);
    }

    private OptionWriter Describe(ExportInfo export)
    {
        OptionWriter replies = new OptionWriter().Reply(
            _option,
            OptionReply.Info,
            new OptionWriter().Add((ushort)InfoKind.Export).Add((ulong)export.Size).Add((ushort)export.Flags(_structured)));
        if (_wanted.Contains(InfoKind.Name))
        {
            replies.Reply(_option, OptionReply.Info, new OptionWriter().Add((ushort)InfoKind.Name).Add(export.Name));
        }

        return replies.Reply(
            _option,
            OptionReply.Info,
            new OptionWriter().Add((ushort)InfoKind.BlockSize)
                .Add(ExportInfo.BlockBytesMin).Add(ExportInfo.BlockBytesPreferred).Add(ExportInfo.PayloadBytesMax));
    }

    /// <summary>
    /// Answers a query for meta contexts: where data is, and, for backup programs, what changed since a snapshot. A context matches by its
    /// full name, and in a listing also by a prefix. A listing without a query shows all.
    /// </summary>
    private OptionWriter Contexts(ExportInfo export)
    {
        OptionWriter replies = new();
        bool isList = _option == OptionCode.ListMetaContext;
        List<ChangeContext> changes = [];
        bool hasAllocation = Add(Allocation, ReplyHeads.AllocationId);
        uint id = ReplyHeads.AllocationId;
        foreach ((string name, long since) in export.Snapshots)
        {
            if (Add(Changes + name, ++id))
            {
                changes.Add(new ChangeContext(id, since));
            }
        }

        if (!isList)
        {
            (_contextExport, _hasAllocation, _changes) = (_export, hasAllocation, changes.Count > 0 ? [.. changes] : default);
        }

        return replies;

        bool Add(string context, uint number)
        {
            bool isMeant = _queries.Contains(context) || (isList && (_queries.Count == 0
                || _queries.Any(q => q.EndsWith(':') && context.StartsWith(q, StringComparison.Ordinal))));
            if (isMeant)
            {
                replies.Reply(_option, OptionReply.MetaContext, new OptionWriter().Add(isList ? 0 : number).Add(context));
            }

            return isMeant;
        }
    }

    // Contexts that were selected for one export don't apply to another.
    private Terms TermsFor(string export) =>
        _contextExport == export ? new(_structured, _hasAllocation) { Changes = _changes } : new(_structured, false);

    private ReadOn Answer(OptionReply reply, string text) => Next(new OptionWriter().Reply(_option, reply, text));

    private ReadOn Next(OptionWriter replies)
    {
        _state = State.Header;
        return new ReadOn(replies.Written);
    }
}
