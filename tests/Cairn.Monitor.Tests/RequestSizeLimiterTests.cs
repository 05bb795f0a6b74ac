using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Monitor.Tests;

public sealed class RequestSizeLimiterTests
{
    private const uint MiB = 1 << 20;

    private readonly RequestSizeLimiter _limiter = new(new RejectionLog(TimeProvider.System));
    private readonly TaskCompletionSource _finished = new();

    [Fact]
    public async Task A_client_has_at_most_128_MiB_of_large_requests_in_flight()
    {
        // A request cannot be larger than 64 MiB, whatever it announces.
        Task first = await StartAsync("client.a", uint.MaxValue);
        Task second = await StartAsync("client.a", 64 * MiB);

        Assert.False(await IsServedAsync("client.a", MiB));
        Assert.True(await IsServedAsync("client.a", RequestSizeLimiter.MaxSmallBytes));
        Assert.True(await IsServedAsync("client.b", 64 * MiB));

        _finished.SetResult();
        await Task.WhenAll(first, second);
        Assert.True(await IsServedAsync("client.a", 64 * MiB));
    }

    [Fact]
    public async Task A_measured_request_is_charged_for_its_fields_until_it_has_been_served()
    {
        // This takes 100 KB, and 37 MB once it is parsed.
        byte[] report = CreateEmptyPgStats(50_000);
        Task first = ServeMeasuredAsync(CreateCall(report), _ => _finished.Task);

        Assert.False(await IsMeasuredCallServedAsync(report));
        Assert.True(await IsMeasuredCallServedAsync(CreateEmptyPgStats(100)));

        _finished.SetResult();
        await first;
        Assert.True(await IsMeasuredCallServedAsync(report));
    }

    [Theory]
    [InlineData("known elements")]
    [InlineData("unknown fields")]
    [InlineData("truncated element")]
    public void The_estimate_covers_what_the_parser_allocates(string shape)
    {
        using MemoryStream unknownFields = new();
        using CodedOutputStream output = new(unknownFields);
        for (int number = 1000; number < 11_000; number++)
        {
            output.WriteTag(number, WireFormat.WireType.Varint);
            output.WriteInt32(0);
        }

        output.Flush();
        byte[] message = shape switch
        {
            "known elements" => CreateEmptyPgStats(10_000),
            "unknown fields" => unknownFields.ToArray(),
            _ => [0x0a, 0xff, 0xff, 0x7f, .. unknownFields.ToArray()],
        };

        // The first run initializes the types.
        MeasureParser(message);
        Assert.InRange(MeasureParser(message), 0, 1.5 * MessageCostEstimator.Estimate(message, long.MaxValue));
    }

    private static long MeasureParser(byte[] message)
    {
        long before = GC.GetAllocatedBytesForCurrentThread();
        try
        {
            ReportStatsRequest.Parser.ParseFrom(message);
        }
        catch (InvalidProtocolBufferException)
        {
            // The memory has been allocated nevertheless.
        }

        return GC.GetAllocatedBytesForCurrentThread() - before;
    }

    private static byte[] CreateEmptyPgStats(int count) =>
        new ReportStatsRequest { Pgs = { Enumerable.Repeat(new PgStat(), count) } }.ToByteArray();

    private Task ServeMeasuredAsync(HttpContext call, RequestDelegate serve) =>
        _limiter.ServeMeasuredAsync(new Credential(EntityName.Osd(0)), call, serve, maxBytes: 2 << 20);

    private async Task<bool> IsMeasuredCallServedAsync(byte[] message)
    {
        bool isServed = false;
        await ServeMeasuredAsync(CreateCall(message), _ =>
        {
            isServed = true;
            return Task.CompletedTask;
        });
        return isServed;
    }

    /// <summary>Starts a call, and waits until it is being served.</summary>
    /// <returns>The call, which lasts until <see cref="_finished"/> is set.</returns>
    private async Task<Task> StartAsync(string client, uint length)
    {
        TaskCompletionSource started = new();
        Task call = CallAsync(client, CreateCall(length), _ =>
        {
            started.SetResult();
            return _finished.Task;
        });
        await Task.WhenAny(started.Task, call);
        Assert.False(call.IsCompleted);
        return call;
    }

    private async Task<bool> IsServedAsync(string client, uint length)
    {
        bool isServed = false;
        HttpContext call = CreateCall(length);
        await CallAsync(client, call, _ =>
        {
            isServed = true;
            return Task.CompletedTask;
        });
        Assert.Equal(
            isServed ? StatusCodes.Status200OK : StatusCodes.Status429TooManyRequests,
            call.Response.StatusCode
        );
        return isServed;
    }

    private Task CallAsync(string client, HttpContext call, RequestDelegate serve) =>
        _limiter.ServeLargeAsync(new Credential(EntityName.Parse(client)), call, serve);

    private static DefaultHttpContext CreateCall(byte[] message) => CreateCall((uint)message.Length, message);

    /// <summary>Creates a call whose body has the prefix of a gRPC message, and any part of its content.</summary>
    private static DefaultHttpContext CreateCall(uint length, byte[]? content = null)
    {
        byte[] prefix = new byte[5];
        BinaryPrimitives.WriteUInt32BigEndian(prefix.AsSpan(1), length);

        DefaultHttpContext call = new();
        byte[] body = [.. prefix, .. content ?? []];

        // As in Kestrel, the stream and the reader share one buffer.
        PipeReader reader = PipeReader.Create(new ReadOnlySequence<byte>(body));
        call.Request.Body = reader.AsStream();
        call.Features.Set<IRequestBodyPipeFeature>(new BodyPipeFeature(reader));
        call.Features.Set<IHttpMaxRequestBodySizeFeature>(new BodySizeFeature());
        return call;
    }

    private sealed record BodyPipeFeature(PipeReader Reader) : IRequestBodyPipeFeature;

    private sealed class BodySizeFeature : IHttpMaxRequestBodySizeFeature
    {
        public bool IsReadOnly => false;

        public long? MaxRequestBodySize { get; set; }
    }
}
