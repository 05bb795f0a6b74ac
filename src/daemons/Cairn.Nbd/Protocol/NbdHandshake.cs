using System.Buffers.Binary;
using System.Collections.Immutable;
using System.Text;

namespace Cairn.Nbd.Protocol;

/// <summary>
/// The server side of the fixed newstyle handshake. It consumes bytes and returns the next step. It never blocks and
/// does no I/O, so tests can feed it arbitrary input.
/// </summary>
/// <remarks>
/// After the greeting, the client sends its flags and then any number of options, each of which is a header followed by
/// data. The server answers one option at a time, until one of them selects an export or aborts the handshake. If an
/// option needs I/O, such as the lookup of an export, the returned step asks the caller to do it and report the result.
/// </remarks>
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
    private const uint KnownClientFlags = FixedNewstyle | NoZeroes;

    /// <summary>
    /// The padding of the reply to NBD_OPT_EXPORT_NAME, unless the client has set <see cref="NoZeroes"/>.
    /// </summary>
    private const int ExportNamePaddingBytes = 124;

    private State _state = State.Flags;
    private bool _hasTls;
    private bool _omitsZeroes;
    private bool _hasStructuredReplies;

    // These fields describe the option that is being processed.
    private OptionCode _option;
    private long _remaining;
    private string _exportName = "";
    private IReadOnlyList<InfoKind> _requestedInfo = [];
    private IReadOnlyList<string> _queries = [];

    // These fields hold the metadata contexts that the client has selected, and the export for which it selected them.
    private string? _selectedContextsExport;
    private bool _hasAllocation;
    private ImmutableArray<DirtyBitmapContext> _dirtyBitmaps;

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
    /// The number of bytes to pass to <see cref="Process"/> next. If it is 0, call that method with no bytes.
    /// </summary>
    public int BytesNeeded =>
        _state switch
        {
            State.Flags => sizeof(uint),
            State.Header => OptionHeaderBytes,
            _ => (int)Math.Min(_remaining, MaxOptionBytes),
        };

    /// <summary>Consumes the next <see cref="BytesNeeded"/> bytes from the client.</summary>
    public HandshakeStep Process(ReadOnlySpan<byte> bytes) =>
        _state switch
        {
            State.Flags => HandleClientFlags(bytes),
            State.Header => HandleOptionHeader(bytes),
            State.Skipping => SkipOptionData(bytes.Length),
            _ => HandleOption(bytes),
        };

    /// <summary>
    /// Records that TLS has been established. Everything negotiated earlier is discarded, because an attacker may have
    /// tampered with it.
    /// </summary>
    public void OnTlsStarted()
    {
        _hasTls = true;
        _hasStructuredReplies = false;
        _selectedContextsExport = null;
        _state = State.Header;
    }

    /// <summary>Continues with the export that was looked up.</summary>
    public HandshakeStep OnExportFound(ExportInfo export) =>
        _option switch
        {
            OptionCode.ExportName => StartTransmission(WriteExportNameReply(export)),
            OptionCode.Info => ReplyAndContinue(WriteInfoReplies(export)),
            OptionCode.Go => StartTransmission(WriteInfoReplies(export)),
            _ => ReplyToMetaContextQueries(export),
        };

    /// <summary>Rejects the current option.</summary>
    /// <param name="reply">The error reply type.</param>
    /// <param name="reason">The human-readable error message.</param>
    public HandshakeStep Reject(OptionReplyType reply, string reason)
    {
        // NBD_OPT_EXPORT_NAME has no way to report an error.
        if (_option == OptionCode.ExportName)
        {
            return DisconnectWithoutReply();
        }

        return ReplyWithError(reply, reason);
    }

    /// <summary>
    /// Continues with one part of the list of exports. After the last part, the next option can be read.
    /// </summary>
    public HandshakeStep OnExportsListed(IEnumerable<string> names, bool isLast = true)
    {
        OptionWriter replies = new();
        foreach (string name in names)
        {
            OptionWriter entry = new OptionWriter().AddLengthPrefixed(name);
            replies.AddReply(_option, OptionReplyType.Server, entry);
        }

        if (!isLast)
        {
            return new ContinueStep(replies.Written);
        }

        replies.AddReply(_option, OptionReplyType.Ack);
        return ReplyAndContinue(replies);
    }

    private HandshakeStep HandleClientFlags(ReadOnlySpan<byte> bytes)
    {
        uint flags = BinaryPrimitives.ReadUInt32BigEndian(bytes);
        _omitsZeroes = (flags & NoZeroes) != 0;
        _state = State.Header;

        bool hasUnknownFlags = (flags & ~KnownClientFlags) != 0;
        return hasUnknownFlags ? DisconnectWithoutReply() : ContinueWithoutReply();
    }

    private HandshakeStep HandleOptionHeader(ReadOnlySpan<byte> header)
    {
        if (BinaryPrimitives.ReadUInt64BigEndian(header) != OptionWriter.OptionMagic)
        {
            return DisconnectWithoutReply();
        }

        _option = (OptionCode)BinaryPrimitives.ReadUInt32BigEndian(header[8..]);
        _remaining = BinaryPrimitives.ReadUInt32BigEndian(header[12..]);
        _state = _remaining > MaxOptionBytes ? State.Skipping : State.Data;
        return ContinueWithoutReply();
    }

    /// <summary>Discards a part of an option that is too long, and rejects the option after its last part.</summary>
    private HandshakeStep SkipOptionData(int length)
    {
        _remaining -= length;
        if (_remaining > 0)
        {
            return ContinueWithoutReply();
        }

        return Reject(OptionReplyType.TooBig, $"the option exceeds the maximum length of {MaxOptionBytes} bytes");
    }

    private HandshakeStep HandleOption(ReadOnlySpan<byte> data)
    {
        bool isAllowedWithoutTls = _option is OptionCode.StartTls or OptionCode.Abort;
        if (requiresTls && !_hasTls && !isAllowedWithoutTls)
        {
            return Reject(OptionReplyType.TlsRequired, "this server requires TLS");
        }

        return _option switch
        {
            OptionCode.ExportName => BeginExportLookup(Encoding.UTF8.GetString(data), isForTransmission: true),
            OptionCode.Abort => new DisconnectStep(WriteAck().Written),
            OptionCode.StartTls => HandleStartTlsOption(data),
            OptionCode.StructuredReply => HandleStructuredReplyOption(data),
            OptionCode.List => HandleListOption(data),
            OptionCode.Info or OptionCode.Go => HandleInfoOption(new OptionReader(data)),
            OptionCode.ListMetaContext or OptionCode.SetMetaContext => HandleMetaContextOption(new OptionReader(data)),
            _ => ReplyWithError(OptionReplyType.Unsupported, "unsupported option"),
        };
    }

    private HandshakeStep HandleStartTlsOption(ReadOnlySpan<byte> data)
    {
        if (!requiresTls)
        {
            return ReplyWithError(OptionReplyType.Policy, "TLS is not enabled for local connections");
        }

        if (_hasTls || !data.IsEmpty)
        {
            return ReplyWithInvalidOption();
        }

        return new StartTlsStep(WriteAck().Written);
    }

    private ContinueStep HandleStructuredReplyOption(ReadOnlySpan<byte> data)
    {
        if (!data.IsEmpty)
        {
            return ReplyWithInvalidOption();
        }

        _hasStructuredReplies = true;
        return ReplyAndContinue(WriteAck());
    }

    private HandshakeStep HandleListOption(ReadOnlySpan<byte> data)
    {
        if (!data.IsEmpty)
        {
            return ReplyWithInvalidOption();
        }

        _state = State.AwaitingLookup;
        return new ListExportsStep();
    }

    private HandshakeStep HandleInfoOption(OptionReader data)
    {
        string name = data.ReadString();
        ushort count = data.ReadUInt16();
        InfoKind[] requested = new InfoKind[count];
        for (int i = 0; i < requested.Length; i++)
        {
            requested[i] = (InfoKind)data.ReadUInt16();
        }

        _requestedInfo = requested;
        if (!data.IsComplete)
        {
            return ReplyWithError(OptionReplyType.Invalid, "the option is malformed");
        }

        return BeginExportLookup(name, isForTransmission: _option == OptionCode.Go);
    }

    /// <summary>
    /// Parses a request to list or select metadata contexts, which are the kinds of block status that a client can ask
    /// for. Its queries (the context names to match) are answered once the export has been looked up.
    /// </summary>
    private HandshakeStep HandleMetaContextOption(OptionReader data)
    {
        // The reader does not throw on truncated data. IsComplete reports that below.
        string name = data.ReadString();
        List<string> queries = ReadQueries(ref data);

        // A new selection discards the previous one, even if it fails.
        if (_option == OptionCode.SetMetaContext)
        {
            _selectedContextsExport = null;
        }

        _queries = queries;
        if (!data.IsComplete || !_hasStructuredReplies)
        {
            return ReplyWithError(
                OptionReplyType.Invalid,
                "the option is malformed, or structured replies have not been negotiated"
            );
        }

        // Each snapshot has a dirty bitmap context (the blocks changed since then), so those queries need the
        // snapshots.
        FindExportStep lookup = BeginExportLookup(name, isForTransmission: false);
        return lookup with { IncludeSnapshots = MayMatchDirtyBitmaps(queries) };
    }

    /// <summary>Whether the reply may include dirty bitmap contexts, of which each snapshot has one.</summary>
    private bool MayMatchDirtyBitmaps(List<string> queries)
    {
        bool queriesDirtyBitmaps = queries.Exists(static q => q.StartsWith("qemu:", StringComparison.Ordinal));
        bool listsAllContexts = queries.Count == 0 && _option == OptionCode.ListMetaContext;
        return queriesDirtyBitmaps || listsAllContexts;
    }

    /// <summary>Reads a count, followed by that many queries.</summary>
    private static List<string> ReadQueries(ref OptionReader data)
    {
        // Each query takes at least four bytes, so a larger count cannot be valid.
        uint count = Math.Min(data.ReadUInt32(), MaxOptionBytes);
        List<string> queries = [];
        for (uint i = 0; i < count; i++)
        {
            queries.Add(data.ReadString());
        }

        return queries;
    }

    private FindExportStep BeginExportLookup(string name, bool isForTransmission)
    {
        _state = State.AwaitingLookup;
        _exportName = name;

        ImmutableArray<DirtyBitmapContext> selected = GetNegotiatedOptions().DirtyBitmaps;
        return new FindExportStep(name, isForTransmission) { DirtyBitmaps = selected.IsDefault ? [] : selected };
    }

    /// <summary>Writes the reply to NBD_OPT_EXPORT_NAME, which is the only one without a header.</summary>
    private OptionWriter WriteExportNameReply(ExportInfo export)
    {
        OptionWriter reply = new();
        reply.Add((ulong)export.Size);
        reply.Add((ushort)export.GetFlags(_hasStructuredReplies));
        if (!_omitsZeroes)
        {
            reply.AddZeroes(ExportNamePaddingBytes);
        }

        return reply;
    }

    /// <summary>Writes the replies to NBD_OPT_INFO or NBD_OPT_GO, including the final acknowledgment.</summary>
    private OptionWriter WriteInfoReplies(ExportInfo export)
    {
        OptionWriter replies = new();

        OptionWriter sizeAndFlags = new OptionWriter()
            .Add((ushort)InfoKind.Export)
            .Add((ulong)export.Size)
            .Add((ushort)export.GetFlags(_hasStructuredReplies));
        replies.AddReply(_option, OptionReplyType.Info, sizeAndFlags);

        if (_requestedInfo.Contains(InfoKind.Name))
        {
            OptionWriter name = new OptionWriter().Add((ushort)InfoKind.Name).Add(export.Name);
            replies.AddReply(_option, OptionReplyType.Info, name);
        }

        OptionWriter blockSizes = new OptionWriter()
            .Add((ushort)InfoKind.BlockSize)
            .Add(ExportInfo.MinBlockBytes)
            .Add(ExportInfo.BlockBytesPreferred)
            .Add(ExportInfo.MaxPayloadBytes);
        replies.AddReply(_option, OptionReplyType.Info, blockSizes);

        replies.AddReply(_option, OptionReplyType.Ack);
        return replies;
    }

    /// <summary>
    /// Replies with the metadata contexts (kinds of block status) that match the queries saved from the client's
    /// request. The contexts are block allocation and one dirty bitmap for each snapshot, which shows the changes since
    /// then.
    /// </summary>
    private ContinueStep ReplyToMetaContextQueries(ExportInfo export)
    {
        OptionWriter replies = new();

        bool hasAllocation = MatchesQueries(AllocationContext);
        if (hasAllocation)
        {
            AddContextReply(replies, AllocationContext, ReplyEncoder.AllocationId);
        }

        List<DirtyBitmapContext> dirtyBitmaps = AddMatchingDirtyBitmaps(replies, export);

        // Unless the client only wants a listing, the matches are saved for its later block status requests.
        bool selectsContexts = _option != OptionCode.ListMetaContext;
        if (selectsContexts)
        {
            _selectedContextsExport = _exportName;
            _hasAllocation = hasAllocation;
            _dirtyBitmaps = dirtyBitmaps.Count > 0 ? [.. dirtyBitmaps] : default;
        }

        replies.AddReply(_option, OptionReplyType.Ack);
        return ReplyAndContinue(replies);
    }

    /// <summary>Adds a reply for each dirty bitmap context that matches the queries, and returns them.</summary>
    private List<DirtyBitmapContext> AddMatchingDirtyBitmaps(OptionWriter replies, ExportInfo export)
    {
        // Each snapshot has one context. Their IDs follow that of the allocation context, whether or not they match.
        List<DirtyBitmapContext> dirtyBitmaps = [];
        uint contextId = ReplyEncoder.AllocationId;
        foreach ((string snapshotName, long snapshotId) in export.Snapshots)
        {
            contextId++;
            string context = DirtyBitmapPrefix + snapshotName;
            if (MatchesQueries(context))
            {
                AddContextReply(replies, context, contextId);
                dirtyBitmaps.Add(new DirtyBitmapContext(contextId, snapshotId));
            }
        }

        return dirtyBitmaps;
    }

    /// <summary>
    /// A context matches a query by its full name, and in a listing also by a prefix that ends with a colon. A listing
    /// without a query returns all contexts.
    /// </summary>
    private bool MatchesQueries(string context)
    {
        if (_queries.Contains(context))
        {
            return true;
        }

        if (_option != OptionCode.ListMetaContext)
        {
            return false;
        }

        return _queries.Count == 0
            || _queries.Any(query => query.EndsWith(':') && context.StartsWith(query, StringComparison.Ordinal));
    }

    private void AddContextReply(OptionWriter replies, string context, uint contextId)
    {
        // A listing selects nothing, so its contexts have no IDs.
        uint reportedId = _option == OptionCode.ListMetaContext ? 0 : contextId;
        OptionWriter entry = new OptionWriter().Add(reportedId).Add(context);
        replies.AddReply(_option, OptionReplyType.MetaContext, entry);
    }

    private StartTransmissionStep StartTransmission(OptionWriter replies) =>
        new(replies.Written, GetNegotiatedOptions());

    private NegotiatedOptions GetNegotiatedOptions()
    {
        // Contexts that were selected for one export do not apply to another.
        if (_selectedContextsExport != _exportName)
        {
            return new NegotiatedOptions(_hasStructuredReplies, HasAllocation: false);
        }

        return new NegotiatedOptions(_hasStructuredReplies, _hasAllocation) { DirtyBitmaps = _dirtyBitmaps };
    }

    private OptionWriter WriteAck() => new OptionWriter().AddReply(_option, OptionReplyType.Ack);

    private ContinueStep ReplyWithInvalidOption() =>
        ReplyWithError(OptionReplyType.Invalid, "the option is malformed or is not valid in this state");

    private ContinueStep ReplyWithError(OptionReplyType reply, string text) =>
        ReplyAndContinue(new OptionWriter().AddReply(_option, reply, text));

    /// <summary>Completes the current option, so that the header of the next one is read.</summary>
    private ContinueStep ReplyAndContinue(OptionWriter replies)
    {
        _state = State.Header;
        return new ContinueStep(replies.Written);
    }

    private static ContinueStep ContinueWithoutReply() => new(default(ReadOnlyMemory<byte>));

    private static DisconnectStep DisconnectWithoutReply() => new(default(ReadOnlyMemory<byte>));
}
