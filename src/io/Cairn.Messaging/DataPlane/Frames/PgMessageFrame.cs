using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Tracing;
using Cairn.Messaging.Wire;
using Cairn.Objects.Operations;

namespace Cairn.Messaging.DataPlane.Frames;

/// <summary>A message between instances of a PG on different OSDs.</summary>
/// <param name="body">The encoded message.</param>
/// <param name="data">
/// The bulk data. A received frame has at most one part, which begins at the start of its page-aligned buffer.
/// </param>
public sealed class PgMessageFrame(
    PgId pg,
    OsdId from,
    Epoch epoch,
    ReadOnlyMemory<byte> body,
    IReadOnlyList<ReadOnlyMemory<byte>> data
) : Frame
{
    public PgId Pg { get; } = pg;

    public OsdId From { get; } = from;

    /// <summary>The sender's map epoch at the time of sending.</summary>
    public Epoch Epoch { get; } = epoch;

    public ReadOnlyMemory<byte> Body { get; } = body;

    public IReadOnlyList<ReadOnlyMemory<byte>> Data { get; } = data;

    /// <summary>The primary's span, if the message is a traced write.</summary>
    public TraceParent? Trace { get; init; }

    public override int PayloadLength
    {
        get
        {
            int total = Body.Length;
            for (int i = 0; i < Data.Count; i++)
            {
                total += Data[i].Length;
            }

            return total;
        }
    }

    /// <summary>Writes the message's fields to the header, and adds its data and its body to the payload.</summary>
    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.PgMessage);
        header.WriteVarint(PgMessage.PoolFieldNumber, (ulong)Pg.Pool);
        header.WriteVarint(PgMessage.SeedFieldNumber, Pg.ShardedSeed);
        header.WriteVarint(PgMessage.FromFieldNumber, (ulong)From.Value);
        header.WriteVarint(PgMessage.EpochFieldNumber, Epoch.Value);
        header.WriteVarint(PgMessage.BodyLengthFieldNumber, (ulong)Body.Length);
        if (Trace is not null)
        {
            TracePropagation.Write(header, Trace);
        }

        header.EndMessage(mark);

        // The data comes before the body, so that it starts at the beginning of the receiver's page-aligned buffer.
        for (int i = 0; i < Data.Count; i++)
        {
            payload.Add(Data[i]);
        }

        payload.Add(Body);
    }
}
