using Cairn.Maps;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Tracing;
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

    internal override void Encode(ProtoWriter header, List<ReadOnlyMemory<byte>> payload)
    {
        int mark = header.BeginMessage(HeaderField.PgMessage);
        header.WriteVarint(1, (ulong)Pg.Pool);
        header.WriteVarint(2, Pg.ShardedSeed);
        header.WriteVarint(3, (ulong)From.Value);
        header.WriteVarint(4, Epoch.Value);
        header.WriteVarint(5, (ulong)Body.Length);
        if (Trace is { } trace)
        {
            TracePropagation.Write(header, trace);
        }

        header.EndMessage(mark);
        for (int i = 0; i < Data.Count; i++)
        {
            payload.Add(Data[i]);
        }

        payload.Add(Body);
    }
}
