using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Buffers;

/// <summary>Returns the same bytes in another buffer.</summary>
internal delegate ReadOnlyMemory<byte> BufferCopier(ReadOnlyMemory<byte> bytes);

/// <summary>
/// Rebuilds a value with a copy of each buffer in it. A test fails if a store operation or message is missing here.
/// </summary>
internal static class BufferReplacer
{
    public static PgMessage Replace(PgMessage message, BufferCopier copy) =>
        message switch
        {
            RepOp write => write with { Transaction = Replace(write.Transaction, copy) },
            Push push => push with { Data = Replace(push.Data, copy) },
            ShardReadReply reply => reply with { Data = copy(reply.Data) },
            _ => message,
        };

    public static IReadOnlyList<DataPart> Replace(IReadOnlyList<DataPart> parts, BufferCopier copy) =>
        [.. parts.Select(part => part with { Bytes = copy(part.Bytes) })];

    public static StoreTransaction Replace(StoreTransaction transaction, BufferCopier copy)
    {
        var result = new StoreTransaction();
        foreach (StoreOp op in transaction)
        {
            result.Add(Replace(op, copy));
        }

        return result;
    }

    private static StoreOp Replace(StoreOp op, BufferCopier copy) =>
        op switch
        {
            WriteData write => write with { Data = copy(write.Data) },
            SetXattr xattr => xattr with { Value = copy(xattr.Value) },
            SetOmap omap => omap with { Value = copy(omap.Value) },
            SetMeta meta => meta with { Value = copy(meta.Value) },
            SetLog log => log with { Value = copy(log.Value) },
            _ => op,
        };
}
