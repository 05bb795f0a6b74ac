using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Osd.Shards;

/// <summary>Sends replies to rejected requests.</summary>
internal static class RejectionExtensions
{
    /// <summary>
    /// Sends a rejection. The request stays charged to the budget until it has been sent; otherwise a client that never
    /// reads its replies could fill the OSD's memory with rejections.
    /// </summary>
    /// <param name="request">The request's payload. This method takes ownership of it.</param>
    public static void Reject(this IFrameSink client, Frame rejection, PooledBuffer request)
    {
        request.ReserveForReply(0);
        client.Send(rejection, request);
    }
}
