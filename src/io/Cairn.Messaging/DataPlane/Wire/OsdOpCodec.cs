using Cairn.Maps;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary><see cref="OsdOp"/> to and from <c>OsdOpRequest</c>.</summary>
internal static class OsdOpCodec
{
    public static void Write(ProtoWriter writer, OsdOp op, uint ageMs, long connectedMs, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.Begin(HeaderField.OsdOp);
        writer.Fixed64(1, op.Id.Client);
        writer.Varint(2, op.Id.Sequence);
        writer.Varint(3, (ulong)op.Pg.Pool);
        writer.Varint(4, op.Pg.Seed);
        writer.Varint(5, op.MapEpoch.Value);
        if (op.Object is { } id)
        {
            ObjectNameCodec.Write(writer, 6, id, op.Pg.Pool);
        }

        for (int i = 0; i < op.Steps.Count; i++)
        {
            StepCodec.ToForm(op.Steps[i]).Write(writer, 7, op.Pg.Pool, payload);
        }

        writer.Varint(8, op.Backoff);
        writer.Varint(9, ageMs);
        writer.Varint(10, (ulong)connectedMs);
        writer.Varint(11, op.SnapshotEpoch.Value);
        writer.Varint(12, op.BegunIn == op.MapEpoch ? 0 : op.BegunIn.Value);
        if (op.Trace is { } trace)
        {
            TraceContexts.Write(writer, trace);
        }

        writer.End(mark);
    }

    /// <param name="connectedMs">See <see cref="Frames.OsdOpFrame.ConnectedMs"/>.</param>
    public static OsdOp Read(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload, out long connectedMs)
    {
        connectedMs = 0;
        ulong client = 0, sequence = 0;
        long pool = 0;
        uint seed = 0, epoch = 0, backoff = 0, ageMs = 0, snapshotEpoch = 0, begunIn = 0;
        ReadOnlySpan<byte> name = default;
        bool hasName = false;
        TraceParent? trace = null;
        int stepCount = 0;
        ProtoReader reader = new(bytes);
        while (reader.Next())
        {
            switch (reader.Field)
            {
                case 1:
                    client = reader.Fixed64();
                    break;
                case 2:
                    sequence = reader.Varint();
                    break;
                case 3:
                    pool = (long)reader.Varint();
                    break;
                case 4:
                    seed = reader.UInt32();
                    break;
                case 5:
                    epoch = reader.UInt32();
                    break;
                case 6:
                    name = reader.Bytes();
                    hasName = true;
                    break;
                case 7:
                    reader.Bytes();
                    stepCount++;
                    break;
                case 8:
                    backoff = reader.UInt32();
                    break;
                case 9:
                    ageMs = reader.UInt32();
                    break;
                case 10:
                    connectedMs = (long)Math.Min(reader.Varint(), long.MaxValue);
                    break;
                case 11:
                    snapshotEpoch = reader.UInt32();
                    break;
                case 12:
                    begunIn = reader.UInt32();
                    break;
                case TraceContexts.Field:
                    trace = TraceContexts.Read(reader.Bytes());
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        ObjectId? id = hasName ? ObjectNameCodec.Read(name, pool) : null;
        return new OsdOp(
            new RequestId(client, sequence), new PgId(pool, seed), id, new Epoch(epoch), ReadSteps(bytes, stepCount, pool, payload))
        {
            Backoff = backoff, AgeMs = ageMs, SnapshotEpoch = new Epoch(snapshotEpoch), BegunIn = new Epoch(begunIn), Trace = trace,
        };
    }

    /// <summary>Reads only the request's id and map epoch.</summary>
    public static (RequestId Id, Epoch MapEpoch) ReadId(ReadOnlySpan<byte> bytes)
    {
        ulong client = 0, sequence = 0;
        uint epoch = 0;
        ProtoReader reader = new(bytes);
        while (reader.Next())
        {
            switch (reader.Field)
            {
                case 1:
                    client = reader.Fixed64();
                    break;
                case 2:
                    sequence = reader.Varint();
                    break;
                case 5:
                    epoch = reader.UInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return (new RequestId(client, sequence), new Epoch(epoch));
    }

    // A second pass: the fields before the steps may come in any order, and the number of steps sizes the array.
    private static ObjectOp[] ReadSteps(ReadOnlySpan<byte> bytes, int count, long pool, ReadOnlyMemory<byte> payload)
    {
        if (count > ObjectLimits.StepsMax)
        {
            throw new FrameFormatException($"an operation of {count} steps, at most {ObjectLimits.StepsMax} are allowed");
        }

        ObjectOp[] steps = new ObjectOp[count];
        PayloadCursor cursor = new(payload);
        ProtoReader reader = new(bytes);
        int next = 0;
        while (reader.Next())
        {
            if (reader.Field == 7)
            {
                steps[next++] = StepCodec.ToStep(StepForm.Read(reader.Bytes(), pool, ref cursor));
            }
            else
            {
                reader.Skip();
            }
        }

        cursor.RequireEnd();
        return steps;
    }
}
