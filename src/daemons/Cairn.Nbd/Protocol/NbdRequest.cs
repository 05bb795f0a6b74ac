using System.Buffers.Binary;

namespace Cairn.Nbd.Protocol;

/// <summary>An NBD request in the transmission phase.</summary>
/// <param name="Cookie">The client's ID for the request, which is echoed in the reply.</param>
internal readonly record struct NbdRequest(
    CommandFlags Flags,
    CommandCode Command,
    ulong Cookie,
    ulong Offset,
    uint Length
)
{
    public const int Bytes = 28;

    private const uint Magic = 0x25609513;

    /// <summary>Only a write has a payload. All of it must be read, even if the request is rejected.</summary>
    public uint PayloadLength => Command == CommandCode.Write ? Length : 0;

    /// <summary>Whether the request changes the content of the volume.</summary>
    public bool ModifiesData() => Command is CommandCode.Write or CommandCode.Trim or CommandCode.WriteZeroes;

    /// <returns>False if the magic number is wrong. The start of the next request is then unknown.</returns>
    public static bool TryParse(ReadOnlySpan<byte> bytes, out NbdRequest request)
    {
        request = new NbdRequest(
            (CommandFlags)BinaryPrimitives.ReadUInt16BigEndian(bytes[4..]),
            (CommandCode)BinaryPrimitives.ReadUInt16BigEndian(bytes[6..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[8..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[16..]),
            BinaryPrimitives.ReadUInt32BigEndian(bytes[24..])
        );
        return BinaryPrimitives.ReadUInt32BigEndian(bytes) == Magic;
    }

    /// <summary>
    /// Returns the error with which the request must be rejected, or <see cref="NbdError.None"/> if it is valid.
    /// </summary>
    /// <param name="size">The export's current size in bytes.</param>
    public NbdError Validate(long size, bool isReadOnly, NegotiatedOptions negotiatedOptions)
    {
        if (!IsWellFormed(negotiatedOptions))
        {
            return NbdError.Invalid;
        }

        if (ModifiesData() && isReadOnly)
        {
            return NbdError.NotPermitted;
        }

        bool transfersData = Command is CommandCode.Read or CommandCode.Write;
        if (transfersData && Length > ExportInfo.MaxPayloadBytes)
        {
            return NbdError.Invalid;
        }

        if (!IsInBounds((ulong)size))
        {
            return Command is CommandCode.Write or CommandCode.WriteZeroes ? NbdError.NoSpace : NbdError.Invalid;
        }

        return NbdError.None;
    }

    /// <summary>Whether the command and its flags are known, and allowed by the negotiated options.</summary>
    private bool IsWellFormed(NegotiatedOptions negotiatedOptions)
    {
        CommandFlags allowedFlags = CommandFlags.ForceUnitAccess | GetCommandSpecificFlags(negotiatedOptions);
        bool hasInvalidFlags = (Flags & ~allowedFlags) != 0;
        bool isUnknownCommand = Command > CommandCode.BlockStatus;
        if (hasInvalidFlags || isUnknownCommand)
        {
            return false;
        }

        if (Command == CommandCode.BlockStatus)
        {
            return negotiatedOptions.HasContexts && Length > 0;
        }

        return true;
    }

    private CommandFlags GetCommandSpecificFlags(NegotiatedOptions negotiatedOptions) =>
        Command switch
        {
            CommandCode.Read when negotiatedOptions.Structured => CommandFlags.DontFragment,
            CommandCode.WriteZeroes => CommandFlags.NoHole | CommandFlags.FastZero,
            CommandCode.BlockStatus => CommandFlags.RequestOne,
            _ => CommandFlags.None,
        };

    private bool IsInBounds(ulong size)
    {
        // These commands do not refer to a range.
        if (Command is CommandCode.Flush or CommandCode.Disconnect)
        {
            return true;
        }

        return Offset <= size && Length <= size - Offset;
    }
}
