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
            StepOutcome outcome = ApplyStep(state, operation.Steps[i]);
            if (outcome.Status != OpStatus.Ok)
            {
                // The operation changes nothing. If it has a reply, the reply must have this status.
                return reply is null || reply.Status == outcome.Status ? before : null;
            }

            if (outcome.Read is not null && HasOtherData(reply, i, outcome.Read.Value))
            {
                return null;
            }

            state = outcome.After;
        }

        return reply is null || reply.Status == OpStatus.Ok ? state : null;
    }

    /// <summary>
    /// Whether a successful reply has a result for this step, and that result is not the expected data.
    /// </summary>
    private static bool HasOtherData(OsdOpReply? reply, int step, ReadOnlyMemory<byte> expected)
    {
        // A resend that is answered from the log has no results, only the status.
        if (reply is not { Status: OpStatus.Ok } || step >= reply.Results.Count)
        {
            return false;
        }

        return !reply.Results[step].Data.Span.SequenceEqual(expected.Span);
    }

    private static StepOutcome ApplyStep(ObjectValue state, ObjectOp step) =>
        step switch
        {
            CreateOp create => Create(state, create),
            WriteFullOp write => Ok(state.WithData(write.Data.ToArray())),
            AppendOp append => Write(state, state.Data.Length, append.Data.Span),
            WriteOp write => Write(state, (int)write.Offset, write.Data.Span),
            TruncateOp truncate => Truncate(state, truncate),
            ZeroOp zero => Zero(state, zero),
            AssertExistsOp => state.Exists ? Ok(state) : Fail(OpStatus.NotFound, state),
            RemoveOp => state.Exists ? Ok(ObjectValue.Absent) : Fail(OpStatus.NotFound, state),
            SetXattrOp set => SetXattr(state, set),

            // Omap steps always follow a write, so the object exists. The omap is not modeled; instead, the omaps of
            // the replicas are compared with each other.
            OmapSetOp or OmapRemoveKeysOp => Ok(state),

            ReadOp read => Read(state, read),
            GetXattrOp => GetXattr(state),
            CompareExtentOp compare => CompareExtent(state, compare),
            CompareXattrOp compare => CompareXattr(state, compare),
            _ => throw new NotSupportedException($"no workload uses {step.GetType().Name}"),
        };

    private static StepOutcome Create(ObjectValue state, CreateOp create)
    {
        if (create.Exclusive && state.Exists)
        {
            return Fail(OpStatus.Exists, state);
        }

        return Ok(state.WithData(state.Data));
    }

    private static StepOutcome Write(ObjectValue state, int offset, ReadOnlySpan<byte> bytes)
    {
        int size = bytes.IsEmpty ? state.Data.Length : Math.Max(state.Data.Length, offset + bytes.Length);
        byte[] data = Resize(state.Data, size);
        bytes.CopyTo(data.AsSpan(Math.Min(offset, size)));
        return Ok(state.WithData(data));
    }

    private static StepOutcome Truncate(ObjectValue state, TruncateOp truncate)
    {
        if (!state.Exists)
        {
            return Ok(state);
        }

        byte[] data = Resize(state.Data, (int)truncate.Size);
        return Ok(state.WithData(data));
    }

    private static StepOutcome Zero(ObjectValue state, ZeroOp zero)
    {
        if (!state.Exists)
        {
            return Ok(state);
        }

        byte[] data = [.. state.Data];
        int from = Math.Min((int)zero.Offset, data.Length);
        int length = Math.Min((int)zero.Length, data.Length - from);
        data.AsSpan(from, length).Clear();
        return Ok(state.WithData(data));
    }

    private static StepOutcome SetXattr(ObjectValue state, SetXattrOp set)
    {
        string mark = Encoding.UTF8.GetString(set.Value.Span);
        return Ok(new ObjectValue(exists: true, state.Data, mark));
    }

    private static StepOutcome Read(ObjectValue state, ReadOp read)
    {
        if (!state.Exists)
        {
            return Fail(OpStatus.NotFound, state);
        }

        // A length of zero reads to the end of the object.
        int from = (int)Math.Min(read.Offset, (ulong)state.Data.Length);
        int available = state.Data.Length - from;
        int length = read.Length == 0 ? available : (int)Math.Min(read.Length, (ulong)available);
        return OkWithData(state, state.Data.AsMemory(from, length));
    }

    private static StepOutcome GetXattr(ObjectValue state)
    {
        if (!state.Exists)
        {
            return Fail(OpStatus.NotFound, state);
        }

        if (state.Mark is null)
        {
            return Fail(OpStatus.NoData, state);
        }

        return OkWithData(state, Encoding.UTF8.GetBytes(state.Mark));
    }

    /// <summary>Compares from the start of the object, with zeros beyond its end.</summary>
    private static StepOutcome CompareExtent(ObjectValue state, CompareExtentOp compare)
    {
        byte[] actual = Resize(state.Data, compare.Data.Length);
        bool isEqual = actual.AsSpan().SequenceEqual(compare.Data.Span);
        return isEqual ? Ok(state) : Fail(OpStatus.CompareFailed, state);
    }

    private static StepOutcome CompareXattr(ObjectValue state, CompareXattrOp compare)
    {
        if (!state.Exists)
        {
            return Fail(OpStatus.NotFound, state);
        }

        bool isEqual = (state.Mark ?? "") == Encoding.UTF8.GetString(compare.Value.Span);
        return isEqual ? Ok(state) : Fail(OpStatus.CompareFailed, state);
    }

    private static byte[] Resize(byte[] data, int size)
    {
        byte[] after = new byte[size];
        data.AsSpan(0, Math.Min(size, data.Length)).CopyTo(after);
        return after;
    }

    private static StepOutcome Ok(ObjectValue after) => new(OpStatus.Ok, after, Read: null);

    private static StepOutcome OkWithData(ObjectValue state, ReadOnlyMemory<byte> data) =>
        new(OpStatus.Ok, state, data);

    private static StepOutcome Fail(OpStatus status, ObjectValue state) => new(status, state, Read: null);

    /// <summary>The status of one step, the state after it, and the data that it returns, if it is a read.</summary>
    private readonly record struct StepOutcome(OpStatus Status, ObjectValue After, ReadOnlyMemory<byte>? Read);
}
