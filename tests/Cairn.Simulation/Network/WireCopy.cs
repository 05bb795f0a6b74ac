using System.Buffers;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Pg.Messages;

namespace Cairn.Simulation.Network;

/// <summary>
/// What the other end gets of a message: every one goes through the real codec, so that what is lost on the wire is lost here too.
/// </summary>
public static class WireCopy
{
    /// <param name="isOlder">One of the two ends is an older program's.</param>
    public static PgMessage Of(PgMessage message, bool isOlder)
    {
        bool isNews = message is RepOp { Have: not null } || (message is Push push && push.Since != Eversion.Zero);
        Invariant.Require(!isOlder || !isNews, $"an older program would take {message} for something else");
        var header = new ArrayBufferWriter<byte>(256);
        var payload = new List<ReadOnlyMemory<byte>>();
        PgMessageCodec.Encode(message, header, payload);
        byte[] data = new byte[payload.Sum(static p => p.Length)];
        int at = 0;
        foreach (ReadOnlyMemory<byte> part in payload)
        {
            part.CopyTo(data.AsMemory(at));
            at += part.Length;
        }

        var details = new ArrayBufferWriter<byte>();
        if (!isOlder)
        {
            PgMessageCodec.EncodeDetails(message, details);
        }

        return PgMessageCodec.Decode(header.WrittenSpan, data, details.WrittenSpan);
    }
}
