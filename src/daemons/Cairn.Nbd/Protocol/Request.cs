using System.Buffers.Binary;

namespace Cairn.Nbd.Protocol;

/// <summary>What a client wants of its export.</summary>
/// <param name="Cookie">The client's id for the request, which the reply repeats.</param>
internal readonly record struct Request(CommandFlags Flags, CommandCode Command, ulong Cookie, ulong Offset, uint Length)
{
    public const int Bytes = 28;

    private const uint Magic = 0x25609513;

    /// <summary>Only a write carries data. All of it must be read, even if the request is refused.</summary>
    public uint PayloadLength => Command == CommandCode.Write ? Length : 0;

    /// <returns>False if this is not a request. The start of the next one is then unknown.</returns>
    public static bool TryParse(ReadOnlySpan<byte> bytes, out Request request)
    {
        request = new Request(
            (CommandFlags)BinaryPrimitives.ReadUInt16BigEndian(bytes[4..]),
            (CommandCode)BinaryPrimitives.ReadUInt16BigEndian(bytes[6..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[8..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[16..]),
            BinaryPrimitives.ReadUInt32BigEndian(bytes[24..]));
        return BinaryPrimitives.ReadUInt32BigEndian(bytes) == Magic;
    }

    /// <summary>What is wrong with the request, before anything is done for it.</summary>
    /// <param name="size">The export's bytes now.</param>
    public NbdError FindFault(long size, bool isReadOnly, Terms terms)
    {
        bool changes = Command is CommandCode.Write or CommandCode.Trim or CommandCode.WriteZeroes;
        if ((Flags & ~Allowed(terms)) != 0
            || Command > CommandCode.BlockStatus
            || (Command == CommandCode.BlockStatus && (!terms.HasContexts || Length == 0)))
        {
            return NbdError.Invalid;
        }

        if (changes && isReadOnly)
        {
            return NbdError.NotPermitted;
        }

        if (Command is CommandCode.Read or CommandCode.Write && Length > ExportInfo.PayloadBytesMax)
        {
            return NbdError.Invalid;
        }

        bool isWithin = Command is CommandCode.Flush or CommandCode.Disconnect || (Offset <= (ulong)size && Length <= (ulong)size - Offset);
        return isWithin ? NbdError.None : Command is CommandCode.Write or CommandCode.WriteZeroes ? NbdError.NoSpace : NbdError.Invalid;
    }

    private CommandFlags Allowed(Terms terms) => CommandFlags.ForceUnitAccess | Command switch
    {
        CommandCode.Read when terms.Structured => CommandFlags.DontFragment,
        CommandCode.WriteZeroes => CommandFlags.NoHole | CommandFlags.FastZero,
        CommandCode.BlockStatus => CommandFlags.RequestOne,
        _ => CommandFlags.None,
    };
}
