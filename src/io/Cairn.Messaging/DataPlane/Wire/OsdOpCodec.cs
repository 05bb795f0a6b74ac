using Cairn.Maps;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="OsdOp"/> and <c>OsdOpRequest</c>.</summary>
internal static class OsdOpCodec
{
    public static void Write(
        ProtoWriter writer,
        OsdOp op,
        uint ageMs,
        long connectedMs,
        List<ReadOnlyMemory<byte>> payload
    )
    {
        int mark = writer.BeginMessage(HeaderField.OsdOp);
        writer.WriteFixed64(1, op.Id.Client);
        writer.WriteVarint(2, op.Id.Sequence);
        writer.WriteVarint(3, (ulong)op.Pg.Pool);
        writer.WriteVarint(4, op.Pg.Seed);
        writer.WriteVarint(5, op.MapEpoch.Value);
        if (op.Object is { } id)
        {
            ObjectNameCodec.Write(writer, 6, id, op.Pg.Pool);
        }

        for (int i = 0; i < op.Steps.Count; i++)
        {
            StepCodec.ToFields(op.Steps[i]).Write(writer, 7, op.Pg.Pool, payload);
        }

        writer.WriteVarint(8, op.Backoff);
        writer.WriteVarint(9, ageMs);
        writer.WriteVarint(10, (ulong)connectedMs);
        writer.WriteVarint(11, op.SnapshotEpoch.Value);
        writer.WriteVarint(12, op.StartEpoch == op.MapEpoch ? 0 : op.StartEpoch.Value);
        writer.WriteFixed64(13, op.PoolIdentity);
        if (op.Trace is { } trace)
        {
            TracePropagation.Write(writer, trace);
        }

        writer.EndMessage(mark);
    }

    /// <param name="connectedMs">See <see cref="Frames.OsdOpFrame.ConnectedMs"/>.</param>
    public static OsdOp Read(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload, out long connectedMs)
    {
        (connectedMs, long pool, bool hasName, int stepCount) = (0, 0, false, 0);
        ulong client = 0,
            sequence = 0,
            poolIdentity = 0;
        uint seed = 0,
            epoch = 0,
            backoff = 0,
            ageMs = 0,
            snapshotEpoch = 0,
            startEpoch = 0;
        ReadOnlySpan<byte> name = default;
        TraceParent? trace = null;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    client = reader.ReadFixed64();
                    break;
                case 2:
                    sequence = reader.ReadVarint();
                    break;
                case 3:
                    pool = (long)reader.ReadVarint();
                    break;
                case 4:
                    seed = reader.ReadUInt32();
                    break;
                case 5:
                    epoch = reader.ReadUInt32();
                    break;
                case 6:
                    name = reader.ReadBytes();
                    hasName = true;
                    break;
                case 7:
                    reader.ReadBytes();
                    stepCount++;
                    break;
                case 8:
                    backoff = reader.ReadUInt32();
                    break;
                case 9:
                    ageMs = reader.ReadUInt32();
                    break;
                case 10:
                    connectedMs = (long)Math.Min(reader.ReadVarint(), long.MaxValue);
                    break;
                case 11:
                    snapshotEpoch = reader.ReadUInt32();
                    break;
                case 12:
                    startEpoch = reader.ReadUInt32();
                    break;
                case 13:
                    poolIdentity = reader.ReadFixed64();
                    break;
                case TracePropagation.Field:
                    trace = TracePropagation.Read(reader.ReadBytes());
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        ObjectId? id = hasName ? ObjectNameCodec.Read(name, pool) : null;
        return new OsdOp(
            new RequestId(client, sequence),
            new PgId(pool, seed),
            id,
            new Epoch(epoch),
            ReadSteps(bytes, stepCount, pool, payload)
        )
        {
            Backoff = backoff,
            AgeMs = ageMs,
            SnapshotEpoch = new Epoch(snapshotEpoch),
            StartEpoch = new Epoch(startEpoch),
            Trace = trace,
            PoolIdentity = poolIdentity,
        };
    }

    /// <summary>Reads only the request's ID and map epoch.</summary>
    public static (RequestId Id, Epoch MapEpoch) ReadRequestId(ReadOnlySpan<byte> bytes)
    {
        ulong client = 0,
            sequence = 0;
        uint epoch = 0;
        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case 1:
                    client = reader.ReadFixed64();
                    break;
                case 2:
                    sequence = reader.ReadVarint();
                    break;
                case 5:
                    epoch = reader.ReadUInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return (new RequestId(client, sequence), new Epoch(epoch));
    }

    // A second pass, because the other fields may appear in any order and the step count determines the array size.
    private static ObjectOp[] ReadSteps(ReadOnlySpan<byte> bytes, int count, long pool, ReadOnlyMemory<byte> payload)
    {
        if (count > ObjectLimits.MaxSteps)
        {
            throw new FrameFormatException($"the operation has {count} steps; the maximum is {ObjectLimits.MaxSteps}");
        }

        ObjectOp[] steps = new ObjectOp[count];
        PayloadCursor cursor = new(payload);
        ProtoReader reader = new(bytes);
        int next = 0;
        while (reader.MoveNext())
        {
            if (reader.Field == 7)
            {
                steps[next++] = StepCodec.ToStep(OpStepFields.Read(reader.ReadBytes(), pool, ref cursor));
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
