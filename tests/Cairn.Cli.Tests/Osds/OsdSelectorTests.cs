using Cairn.Cli.Shell;
using Cairn.Maps.Commands;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdSelectorTests : IAsyncDisposable
{
    private readonly CliFixture _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task A_host_name_selects_its_OSDs()
    {
        Assert.Equal(ExitCode.Success, (await _world.RunAsync("osd", "out", "h1", "osd.0", "1")).Code);
        Assert.True(_world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal([1, 0], sent.Command.OsdOut.Osds);
    }

    [Fact]
    public async Task An_unknown_OSD_or_bucket_name_is_reported()
    {
        (int code, _, string error) = await _world.RunAsync("osd", "out", "h99");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.HostNotFound, error, "'h99'");
        Assert.Empty(_world.Monitor.Commands);
    }
}
