namespace Cairn.Nbd.Protocol;

/// <summary>The options that a client may send during the handshake.</summary>
/// <remarks>
/// All constants in this directory are defined by the NBD protocol (the <c>nbd</c> project, <c>doc/proto.md</c>).
/// </remarks>
internal enum OptionCode : uint
{
    ExportName = 1,
    Abort = 2,
    List = 3,
    StartTls = 5,
    Info = 6,
    Go = 7,
    StructuredReply = 8,
    ListMetaContext = 9,
    SetMetaContext = 10,
}

/// <summary>The option reply types. <see cref="Unsupported"/> and higher are errors.</summary>
internal enum OptionReplyType : uint
{
    Ack = 1,
    Server = 2,
    Info = 3,
    MetaContext = 4,
    Unsupported = (1u << 31) + 1,
    Policy = (1u << 31) + 2,
    Invalid = (1u << 31) + 3,
    TlsRequired = (1u << 31) + 5,
    Unknown = (1u << 31) + 6,
    ShuttingDown = (1u << 31) + 7,
    TooBig = (1u << 31) + 9,
}

/// <summary>The types of information about an export (NBD_INFO_*).</summary>
internal enum InfoKind : ushort
{
    Export = 0,
    Name = 1,
    Description = 2,
    BlockSize = 3,
}

/// <summary>The transmission flags, which describe the features of an export.</summary>
[Flags]
internal enum ExportFlags : ushort
{
    HasFlags = 1 << 0,
    ReadOnly = 1 << 1,
    SendFlush = 1 << 2,
    SendFua = 1 << 3,
    SendTrim = 1 << 5,
    SendWriteZeroes = 1 << 6,
    SendDontFragment = 1 << 7,
    CanMultiConnect = 1 << 8,
    SendCache = 1 << 10,
    SendFastZero = 1 << 11,
}

/// <summary>The request types of the transmission phase.</summary>
internal enum CommandCode : ushort
{
    Read = 0,
    Write = 1,
    Disconnect = 2,
    Flush = 3,
    Trim = 4,
    Cache = 5,
    WriteZeroes = 6,
    BlockStatus = 7,
}

[Flags]
internal enum CommandFlags : ushort
{
    None = 0,

    /// <summary>The write must be durable before it is acknowledged. In Cairn, every write is.</summary>
    ForceUnitAccess = 1 << 0,

    /// <summary>The zeroed range must remain allocated.</summary>
    NoHole = 1 << 1,

    /// <summary>The reply to a read must be a single chunk.</summary>
    DontFragment = 1 << 2,

    /// <summary>The reply must contain only one extent.</summary>
    RequestOne = 1 << 3,

    /// <summary>Fail immediately if zeroing would not be faster than writing.</summary>
    FastZero = 1 << 4,
}

/// <summary>The error values of the protocol, which match errno.</summary>
internal enum NbdError : uint
{
    None = 0,
    NotPermitted = 1,
    Io = 5,
    Invalid = 22,
    NoSpace = 28,
    NotSupported = 95,
    ShuttingDown = 108,
}
