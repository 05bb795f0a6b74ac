using System.Text;
using Cairn.Objects.Operations;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// The sequential specification of one object, against which histories are checked. It is written as simply as possible
/// and independently of the product's implementation.
/// </summary>
public static class SequentialObject
{
    /// <returns>The resulting state, or null if the recorded reply is impossible in this state.</returns>
    public static ObjectValue? Apply(ObjectValue before, Operation operation)
    {
        if (operation.Reply is { Status: OpStatus.IoError or OpStatus.NoSpace })
        {
            // The only available replica was corrupt, or there was no space. The error was reported and nothing
            // changed.
            return before;
        }

        ObjectValue state = before;
        OsdOpReply? reply = operation.Reply;
        for (int i = 0; i < operation.Steps.Count; i++)
        {
            (OpStatus status, ObjectValue after, ReadOnlyMemory<byte>? read) = Apply(state, operation.Steps[i]);
            if (status != OpStatus.Ok)
            {
                // The operation changes nothing. If it has a reply, the reply must have this status.
                return reply is null || reply.Status == status ? before : null;
            }

            // A resend that is answered from the log has no results, only the status.
            if (
                read is { } bytes
                && reply is { Status: OpStatus.Ok }
                && reply.Results.Count > i
                && !reply.Results[i].Data.Span.SequenceEqual(bytes.Span)
            )
            {
                return null;
            }

            state = after;
        }

        return reply is null || reply.Status == OpStatus.Ok ? state : null;
    }

    private static (OpStatus Status, ObjectValue After, ReadOnlyMemory<byte>? Read) Apply(ObjectValue v, ObjectOp step)
    {
        switch (step)
        {
            case CreateOp s:
                return s.Exclusive && v.Exists ? (OpStatus.Exists, v, null) : (OpStatus.Ok, v.WithData(v.Data), null);
            case WriteFullOp s:
                return (OpStatus.Ok, v.WithData(s.Data.ToArray()), null);
            case AppendOp s:
                return (OpStatus.Ok, v.WithData(Overwrite(v.Data, v.Data.Length, s.Data.Span)), null);
            case WriteOp s:
                return (OpStatus.Ok, v.WithData(Overwrite(v.Data, (int)s.Offset, s.Data.Span)), null);
            case TruncateOp s:
                return (OpStatus.Ok, v.Exists ? v.WithData(Resize(v.Data, (int)s.Size)) : v, null);
            case ZeroOp s:
                return (OpStatus.Ok, v.Exists ? v.WithData(Zero(v.Data, (int)s.Offset, (int)s.Length)) : v, null);
            case AssertExistsOp:
                return (v.Exists ? OpStatus.Ok : OpStatus.NotFound, v, null);
            case RemoveOp:
                return v.Exists ? (OpStatus.Ok, ObjectValue.Absent, null) : (OpStatus.NotFound, v, null);
            case SetXattrOp s:
                return (OpStatus.Ok, new ObjectValue(true, v.Data, Encoding.UTF8.GetString(s.Value.Span)), null);
            case OmapSetOp or OmapRemoveKeysOp: // These follow a write. The replicas' omaps are compared with each other.
                return (OpStatus.Ok, v, null);
            case ReadOp s:
                return v.Exists ? (OpStatus.Ok, v, Slice(v.Data, s)) : (OpStatus.NotFound, v, null);
            case GetXattrOp:
                return !v.Exists ? (OpStatus.NotFound, v, null)
                    : v.Mark is null ? (OpStatus.NoData, v, null)
                    : (OpStatus.Ok, v, Encoding.UTF8.GetBytes(v.Mark));
            case CompareExtentOp s:
                return (
                    Resize(v.Data, Math.Max(v.Data.Length, s.Data.Length))
                        .AsSpan(0, s.Data.Length)
                        .SequenceEqual(s.Data.Span)
                        ? OpStatus.Ok
                        : OpStatus.CompareFailed,
                    v,
                    null
                );
            case CompareXattrOp s:
                return !v.Exists
                    ? (OpStatus.NotFound, v, null)
                    : (
                        (v.Mark ?? "") == Encoding.UTF8.GetString(s.Value.Span) ? OpStatus.Ok : OpStatus.CompareFailed,
                        v,
                        null
                    );
            default:
                throw new NotSupportedException($"no workload uses {step.GetType().Name}");
        }
    }

    private static ReadOnlyMemory<byte> Slice(byte[] data, ReadOp read)
    {
        int from = (int)Math.Min(read.Offset, (ulong)data.Length);
        return data.AsMemory(
            from,
            read.Length == 0 ? data.Length - from : (int)Math.Min(read.Length, (ulong)(data.Length - from))
        );
    }

    private static byte[] Overwrite(byte[] data, int offset, ReadOnlySpan<byte> with)
    {
        byte[] after = Resize(data, with.IsEmpty ? data.Length : Math.Max(data.Length, offset + with.Length));
        with.CopyTo(after.AsSpan(Math.Min(offset, after.Length)));
        return after;
    }

    private static byte[] Zero(byte[] data, int offset, int length)
    {
        byte[] after = [.. data];
        int from = Math.Min(offset, after.Length);
        after.AsSpan(from, Math.Min(length, after.Length - from)).Clear();
        return after;
    }

    private static byte[] Resize(byte[] data, int size)
    {
        byte[] after = new byte[size];
        data.AsSpan(0, Math.Min(size, data.Length)).CopyTo(after);
        return after;
    }
}
