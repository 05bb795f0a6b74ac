using Cairn.Cli.Shell;
using Cairn.Maps.Commands;

namespace Cairn.Cli.Tests.Osds;

public sealed class OsdChoiceTests : IAsyncDisposable
{
    private readonly CommandWorld _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    [Fact]
    public async Task A_host_stands_for_its_OSDs()
    {
        Assert.Equal(ExitCode.Done, (await _world.RunAsync("osd", "out", "h1", "osd.0", "1")).Code);
        Assert.True(_world.Monitor.Commands.TryDequeue(out var sent));
        Assert.Equal([1, 0], sent.Command.OsdOut.Osds);
    }

    [Fact]
    public async Task What_is_neither_an_OSD_nor_a_bucket_is_named()
    {
        (int code, _, string error) = await _world.RunAsync("osd", "out", "h99");
        Assert.Equal(ExitCode.Failed, code);
        ErrorAssert.Printed(ErrorCode.HostNotFound, error, "'h99'");
        Assert.Empty(_world.Monitor.Commands);
    }
}
