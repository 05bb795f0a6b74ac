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

    /// <summary>Validates the request before it is executed.</summary>
    /// <param name="size">The export's current size in bytes.</param>
    public NbdError Validate(long size, bool isReadOnly, NegotiatedOptions negotiatedOptions)
    {
        bool isWrite = Command is CommandCode.Write or CommandCode.Trim or CommandCode.WriteZeroes;
        if (
            (Flags & ~GetAllowedFlags(negotiatedOptions)) != 0
            || Command > CommandCode.BlockStatus
            || (Command == CommandCode.BlockStatus && (!negotiatedOptions.HasContexts || Length == 0))
        )
        {
            return NbdError.Invalid;
        }

        if (isWrite && isReadOnly)
        {
            return NbdError.NotPermitted;
        }

        if (Command is CommandCode.Read or CommandCode.Write && Length > ExportInfo.MaxPayloadBytes)
        {
            return NbdError.Invalid;
        }

        bool isInBounds =
            Command is CommandCode.Flush or CommandCode.Disconnect
            || (Offset <= (ulong)size && Length <= (ulong)size - Offset);
        return isInBounds ? NbdError.None
            : Command is CommandCode.Write or CommandCode.WriteZeroes ? NbdError.NoSpace
            : NbdError.Invalid;
    }

    private CommandFlags GetAllowedFlags(NegotiatedOptions negotiatedOptions) =>
        CommandFlags.ForceUnitAccess
        | Command switch
        {
            CommandCode.Read when negotiatedOptions.Structured => CommandFlags.DontFragment,
            CommandCode.WriteZeroes => CommandFlags.NoHole | CommandFlags.FastZero,
            CommandCode.BlockStatus => CommandFlags.RequestOne,
            _ => CommandFlags.None,
        };
}
