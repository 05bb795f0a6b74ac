using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Monitor.Service;
using Grpc.Core;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Monitor.Tests;

public sealed class LargeReplyLimiterTests
{
    [Fact]
    public async Task An_entity_gets_its_next_large_reply_only_after_it_has_read_the_previous_one()
    {
        const int Large = 32 << 20;
        LargeReplyLimiter limiter = new();
        EntityName slow = EntityName.Monitor("a");
        EntityName other = EntityName.Monitor("b");
        Pipe unread = new(new PipeOptions(pauseWriterThreshold: 1, resumeWriterThreshold: 1));
        DefaultHttpContext call = new();
        call.Features.Set<IHttpResponseBodyFeature>(new StreamResponseBodyFeature(unread.Writer.AsStream()));
        Task sending = LargeReplyLimiter.ServeAsync(call, _ =>
        {
            limiter.Reserve(call, slow, Large);
            call.Response.BodyWriter.GetSpan(2);
            call.Response.BodyWriter.Advance(2);
            return Task.CompletedTask;
        });

        RpcException refusal = Assert.Throws<RpcException>(() =>
            limiter.Reserve(new DefaultHttpContext(), slow, Large)
        );
        Assert.Equal(StatusCode.Unavailable, refusal.StatusCode);
        limiter.Reserve(new DefaultHttpContext(), slow, 1000);
        limiter.Reserve(new DefaultHttpContext(), other, Large);

        await unread.Reader.CompleteAsync();
        await sending.WaitAsync(Hang.Limit);
        limiter.Reserve(new DefaultHttpContext(), slow, Large);
    }
}
