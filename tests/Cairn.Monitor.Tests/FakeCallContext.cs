using Cairn.Common;
using Cairn.Daemons;
using Cairn.Security;
using Grpc.Core;
using Microsoft.AspNetCore.Http;

namespace Cairn.Monitor.Tests;

/// <summary>A gRPC call from client.admin without a deadline.</summary>
internal sealed class FakeCallContext : ServerCallContext
{
    public FakeCallContext()
    {
        DefaultHttpContext http = new();
        http.Features.Set(new PeerFeature(new Credential(EntityName.Client("admin"), Generation: 0)));

        // ServerCallContext.GetHttpContext() reads this entry.
        UserState["__HttpContext"] = http;
    }

    protected override string MethodCore => "";

    protected override string HostCore => "";

    protected override string PeerCore => "";

    protected override DateTime DeadlineCore => DateTime.MaxValue;

    protected override Metadata RequestHeadersCore => [];

    protected override CancellationToken CancellationTokenCore => CancellationToken.None;

    protected override Metadata ResponseTrailersCore => [];

    protected override Status StatusCore { get; set; }

    protected override WriteOptions? WriteOptionsCore { get; set; }

    protected override AuthContext AuthContextCore => throw new NotSupportedException();

    protected override ContextPropagationToken CreatePropagationTokenCore(ContextPropagationOptions? options) =>
        throw new NotSupportedException();

    protected override Task WriteResponseHeadersAsyncCore(Metadata responseHeaders) => Task.CompletedTask;
}
