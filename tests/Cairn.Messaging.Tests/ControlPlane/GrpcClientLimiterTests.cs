using System.Buffers;
using System.IO.Pipelines;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Options;
using Cairn.Security;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Messaging.Tests.ControlPlane;

/// <summary>Tests the limits of a daemon that accepts bulk data over gRPC, as an OSD does.</summary>
public sealed class GrpcClientLimiterTests
{
    private static readonly Credential Key = new(EntityName.Client("app"));

    private readonly GrpcClientLimiter _limiter;
    private bool _hasCapabilities;

    public GrpcClientLimiterTests()
    {
        CairnConfig config = CairnConfig.Parse(KnownOptions.Catalog, text: "", path: null, EntityName.Osd(0), [], []);
        _limiter = new(config, new FakeTimeProvider()) { HasCapabilities = _ => _hasCapabilities };
    }

    [Fact]
    public async Task A_key_without_capabilities_is_read_at_a_limited_rate()
    {
        ReceivePacer? pacer = _limiter.GetPacer(Key);
        Assert.NotNull(pacer);

        await ReceiveBurstAsync(pacer);

        Assert.True(pacer.IsExhausted);
    }

    [Fact]
    public async Task The_limit_ends_for_an_open_connection_when_its_key_gets_capabilities()
    {
        ReceivePacer? pacer = _limiter.GetPacer(Key);
        Assert.NotNull(pacer);

        _hasCapabilities = true;
        await ReceiveBurstAsync(pacer);

        Assert.False(pacer.IsExhausted);
    }

    [Fact]
    public async Task The_limit_begins_for_an_open_connection_when_its_key_loses_its_capabilities()
    {
        _hasCapabilities = true;
        ReceivePacer? pacer = _limiter.GetPacer(Key);
        Assert.NotNull(pacer);

        _hasCapabilities = false;
        await ReceiveBurstAsync(pacer);

        Assert.True(pacer.IsExhausted);
    }

    private static async Task ReceiveBurstAsync(ReceivePacer pacer)
    {
        PipeReader received = PipeReader.Create(new ReadOnlySequence<byte>(new byte[ReceivePacer.BurstBytes]));
        PipeReader paced = pacer.Apply(new Transport(received, PipeWriter.Create(Stream.Null))).Input;
        ReadResult read = await paced.ReadAsync();
        paced.AdvanceTo(read.Buffer.End);
    }

    private sealed record Transport(PipeReader Input, PipeWriter Output) : IDuplexPipe;
}
