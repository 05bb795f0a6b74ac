using Cairn.Maps;
using Cairn.Messaging.Tracing;
using Cairn.Objects;
using Cairn.Objects.Operations;
using OsdOpRequest = Cairn.Messaging.Wire.OsdOpRequest;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Converts between <see cref="OsdOp"/> and <c>OsdOpRequest</c>.</summary>
internal static class OsdOpCodec
{
    /// <summary>
    /// Writes a request to the frame's header, and adds the data of its steps to the payload's parts.
    /// </summary>
    public static void Write(ProtoWriter writer, OsdOp op, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = writer.BeginMessage(HeaderField.OsdOp);
        writer.WriteFixed64(OsdOpRequest.ClientFieldNumber, op.Id.Client);
        writer.WriteVarint(OsdOpRequest.SequenceFieldNumber, op.Id.Sequence);
        writer.WriteVarint(OsdOpRequest.PoolFieldNumber, (ulong)op.Pg.Pool);
        writer.WriteVarint(OsdOpRequest.PgSeedFieldNumber, op.Pg.Seed);
        writer.WriteVarint(OsdOpRequest.MapEpochFieldNumber, op.MapEpoch.Value);
        if (op.Object is not null)
        {
            ObjectNameCodec.Write(writer, OsdOpRequest.ObjectFieldNumber, op.Object, op.Pg.Pool);
        }

        for (int i = 0; i < op.Steps.Count; i++)
        {
            OpStepFields step = StepCodec.ToFields(op.Steps[i]);
            step.Write(writer, OsdOpRequest.StepsFieldNumber, op.Pg.Pool, payload);
        }

        writer.WriteVarint(OsdOpRequest.BackoffFieldNumber, op.Backoff);
        writer.WriteBool(OsdOpRequest.ResentFieldNumber, op.IsResend);
        writer.WriteVarint(OsdOpRequest.PositionEpochFieldNumber, op.Position.Epoch.Value);
        writer.WriteVarint(OsdOpRequest.PositionFieldNumber, op.Position.Version);
        writer.WriteVarint(OsdOpRequest.PredecessorFieldNumber, op.Predecessor);
        writer.WriteVarint(OsdOpRequest.SnapshotEpochFieldNumber, op.SnapshotEpoch.Value);

        // The writer omits a field whose value is 0, and an absent start epoch stands for the map epoch.
        uint startEpoch = op.StartEpoch == op.MapEpoch ? 0 : op.StartEpoch.Value;
        writer.WriteVarint(OsdOpRequest.StartEpochFieldNumber, startEpoch);

        writer.WriteFixed64(OsdOpRequest.PoolIdentityFieldNumber, op.PoolIdentity);
        if (op.Trace is not null)
        {
            TracePropagation.Write(writer, op.Trace);
        }

        writer.EndMessage(mark);
    }

    /// <summary>Decodes a request. Its steps reference the payload instead of copying their data.</summary>
    public static OsdOp Read(ReadOnlySpan<byte> bytes, ReadOnlyMemory<byte> payload)
    {
        long pool = 0;
        int stepCount = 0;
        ulong client = 0;
        ulong sequence = 0;
        ulong poolIdentity = 0;
        ulong position = 0;
        ulong predecessor = 0;
        uint pgSeed = 0;
        uint mapEpoch = 0;
        uint backoff = 0;
        uint positionEpoch = 0;
        uint snapshotEpoch = 0;
        uint startEpoch = 0;
        bool isResend = false;
        bool hasName = false;
        ReadOnlySpan<byte> encodedName = default;
        TraceParent? trace = null;

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case OsdOpRequest.ClientFieldNumber:
                    client = reader.ReadFixed64();
                    break;
                case OsdOpRequest.SequenceFieldNumber:
                    sequence = reader.ReadVarint();
                    break;
                case OsdOpRequest.PoolFieldNumber:
                    pool = (long)reader.ReadVarint();
                    break;
                case OsdOpRequest.PgSeedFieldNumber:
                    pgSeed = reader.ReadUInt32();
                    break;
                case OsdOpRequest.MapEpochFieldNumber:
                    mapEpoch = reader.ReadUInt32();
                    break;
                case OsdOpRequest.ObjectFieldNumber:
                    encodedName = reader.ReadBytes();
                    hasName = true;
                    break;
                case OsdOpRequest.StepsFieldNumber:
                    reader.ReadBytes(); // ReadSteps decodes the step.
                    stepCount++;
                    break;
                case OsdOpRequest.BackoffFieldNumber:
                    backoff = reader.ReadUInt32();
                    break;
                case OsdOpRequest.ResentFieldNumber:
                    isResend = reader.ReadVarint() != 0;
                    break;
                case OsdOpRequest.PositionEpochFieldNumber:
                    positionEpoch = reader.ReadUInt32();
                    break;
                case OsdOpRequest.PositionFieldNumber:
                    position = reader.ReadVarint();
                    break;
                case OsdOpRequest.PredecessorFieldNumber:
                    predecessor = reader.ReadVarint();
                    break;
                case OsdOpRequest.SnapshotEpochFieldNumber:
                    snapshotEpoch = reader.ReadUInt32();
                    break;
                case OsdOpRequest.StartEpochFieldNumber:
                    startEpoch = reader.ReadUInt32();
                    break;
                case OsdOpRequest.PoolIdentityFieldNumber:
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

        // The name and the steps are decoded last, because they depend on the pool, which may come after them.
        ObjectId? objectId = hasName ? ObjectNameCodec.Read(encodedName, pool) : null;
        RequestId requestId = new(client, sequence);
        PgId pg = new(pool, pgSeed);
        ObjectOp[] steps = ReadSteps(bytes, stepCount, pool, payload);
        return new OsdOp(requestId, pg, objectId, new Epoch(mapEpoch), steps)
        {
            Backoff = backoff,
            IsResend = isResend,
            Position = new Eversion(new Epoch(positionEpoch), position),
            Predecessor = predecessor,
            SnapshotEpoch = new Epoch(snapshotEpoch),
            StartEpoch = new Epoch(startEpoch),
            Trace = trace,
            PoolIdentity = poolIdentity,
        };
    }

    /// <summary>Reads only the request's ID and map epoch.</summary>
    public static (RequestId Id, Epoch MapEpoch) ReadRequestId(ReadOnlySpan<byte> bytes)
    {
        ulong client = 0;
        ulong sequence = 0;
        uint epoch = 0;

        ProtoReader reader = new(bytes);
        while (reader.MoveNext())
        {
            switch (reader.Field)
            {
                case OsdOpRequest.ClientFieldNumber:
                    client = reader.ReadFixed64();
                    break;
                case OsdOpRequest.SequenceFieldNumber:
                    sequence = reader.ReadVarint();
                    break;
                case OsdOpRequest.MapEpochFieldNumber:
                    epoch = reader.ReadUInt32();
                    break;
                default:
                    reader.Skip();
                    break;
            }
        }

        return (new RequestId(client, sequence), new Epoch(epoch));
    }

    /// <summary>
    /// Decodes the steps in a second pass over the request, because the other fields may appear in any order and the
    /// step count determines the array size.
    /// </summary>
    private static ObjectOp[] ReadSteps(ReadOnlySpan<byte> bytes, int count, long pool, ReadOnlyMemory<byte> payload)
    {
        if (count > ObjectLimits.MaxSteps)
        {
            throw new FrameFormatException($"the operation has {count} steps; the maximum is {ObjectLimits.MaxSteps}");
        }

        ObjectOp[] steps = new ObjectOp[count];
        PayloadCursor payloadCursor = new(payload);
        ProtoReader reader = new(bytes);
        int stepIndex = 0;
        while (reader.MoveNext())
        {
            if (reader.Field == OsdOpRequest.StepsFieldNumber)
            {
                OpStepFields fields = OpStepFields.Read(reader.ReadBytes(), pool, ref payloadCursor);
                steps[stepIndex] = StepCodec.ToStep(fields);
                stepIndex++;
            }
            else
            {
                reader.Skip();
            }
        }

        payloadCursor.RequireEnd();
        return steps;
    }
}
