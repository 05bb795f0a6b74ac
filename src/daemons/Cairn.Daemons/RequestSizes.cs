using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.IO.Pipelines;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>Bounds the memory that gRPC requests take. A message is in memory before its method can look at it.</summary>
internal sealed class RequestSizes(KeptOut keptOut)
{
    /// <summary>The size limit for requests, unless the caller is allowed larger ones. Nearly all have a few hundred bytes.</summary>
    public const int SmallBytesMax = 256 << 10;

    /// <summary>The largest message, with room for the framing around it.</summary>
    public const int LargeBytesMax = GrpcChannels.MessageBytesMax + 64;

    /// <summary>What the large requests of one client may take together.</summary>
    private const long BytesOfClientMax = 2L * GrpcChannels.MessageBytesMax;

    /// <summary>A gRPC message begins with a flag and its length, big-endian.</summary>
    private const int PrefixBytes = 5;

    private readonly ConcurrentDictionary<Credential, long> _taken = [];

    public static void Limit(HttpContext call, int bytes) =>
        call.Features.GetRequiredFeature<IHttpMaxRequestBodySizeFeature>().MaxRequestBodySize = bytes;

    /// <summary>Serves a call that may be large, if its client has room for it.</summary>
    /// <remarks>
    /// One that finds no room is turned away. If it waited, its bytes would fill the connection's window, and the calls that it waits for
    /// could not be read to their end.
    /// </remarks>
    public async Task ServeLargeAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        Limit(call, LargeBytesMax);
        long announced = await PeekLengthAsync(call.Request.BodyReader);
        long bytes = announced > SmallBytesMax ? Math.Min(announced, GrpcChannels.MessageBytesMax) : 0;
        try
        {
            if (Add(client, bytes) <= BytesOfClientMax || bytes == 0)
            {
                await serve(call);
                return;
            }

            keptOut.Note($"{client.Name} has {BytesOfClientMax >> 20} MiB of gRPC requests under way, and gets no room for more");
            ClientShares.TurnAway(call);
        }
        finally
        {
            Add(client, -bytes);
        }
    }

    /// <returns>0: the request has ended or failed before. gRPC finds that out again, and answers it.</returns>
    private static async Task<long> PeekLengthAsync(PipeReader body)
    {
        try
        {
            ReadOnlySequence<byte> there = (await body.ReadAtLeastAsync(PrefixBytes)).Buffer;
            long length = there.Length < PrefixBytes ? 0 : BinaryPrimitives.ReadUInt32BigEndian(there.Slice(1, sizeof(uint)).ToArray());
            body.AdvanceTo(there.Start);
            return length;
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return 0;
        }
    }

    private long Add(Credential client, long bytes) => _taken.AddOrUpdate(client, bytes, (_, before) => before + bytes);
}
