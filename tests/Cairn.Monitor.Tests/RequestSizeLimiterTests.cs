using System.Buffers.Binary;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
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

    /// <summary>Creates a call whose body has only the prefix of a gRPC message.</summary>
    private static DefaultHttpContext CreateCall(uint length)
    {
        byte[] prefix = new byte[5];
        BinaryPrimitives.WriteUInt32BigEndian(prefix.AsSpan(1), length);

        DefaultHttpContext call = new();
        call.Request.Body = new MemoryStream(prefix);
        call.Features.Set<IHttpMaxRequestBodySizeFeature>(new BodySizeFeature());
        return call;
    }

    private sealed class BodySizeFeature : IHttpMaxRequestBodySizeFeature
    {
        public bool IsReadOnly => false;

        public long? MaxRequestBodySize { get; set; }
    }
}
