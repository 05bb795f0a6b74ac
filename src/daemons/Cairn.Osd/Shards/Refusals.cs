using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Osd.Shards;

/// <summary>Answers requests that are not carried out.</summary>
internal static class Refusals
{
    /// <summary>
    /// Sends the refusal. The request keeps its place in the budget until that has left. Otherwise a client that reads no answers could
    /// fill the OSD's memory with refusals.
    /// </summary>
    /// <param name="request">The request's payload, which this takes over.</param>
    public static void TurnDown(this IFrameSink client, Frame refusal, PooledBuffer request)
    {
        request.ReckonWithAnswer(0);
        client.Send(refusal, request);
    }
}
