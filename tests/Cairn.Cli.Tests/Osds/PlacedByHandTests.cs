using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using CrushLocation = Cairn.Crush.CrushLocation;

namespace Cairn.Cli.Tests.Osds;

public sealed class PlacedByHandTests : IAsyncDisposable
{
    private readonly CommandWorld _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    private static void PutInNewHost(CrushEditor crush) => crush.CreateOrMoveDevice(1, 0, CrushLocation.ParseAll("root=default host=new"));

    [Fact]
    public async Task Who_moves_an_OSD_hears_that_it_goes_back_and_what_keeps_it()
    {
        Assert.Contains(
            "osd.1 will leave host=new at the next start, unless crush_location there says so too. "
            + "To stay: cairn config set osd.1 crush_location \"root=default host=new\"\n",
            await MoveAsync("osd.1", "host=new", PutInNewHost),
            StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("osd.1", "root=default host=new")]
    [InlineData("osd", "")]
    public async Task Nothing_is_said_where_the_monitors_keep_an_option_that_holds_it(string section, string value)
    {
        _world.Monitor.Config.Options.Add(new GetConfigReply.Types.Option { Section = section, Name = "crush_location", Value = value });
        Assert.Equal("", await MoveAsync("osd.1", "host=new", PutInNewHost));
    }

    [Fact]
    public async Task A_host_that_moves_with_its_OSDs_is_where_they_look_for_it() =>
        Assert.Equal("", await MoveAsync("h1", "rack=r", static crush => crush.Move("h1", CrushLocation.ParseAll("root=default rack=r"))));

    private async Task<string> MoveAsync(string item, string location, Action<CrushEditor> edit)
    {
        OsdMap before = _world.Cluster.Map;
        _world.Monitor.Answer = () =>
        {
            CrushEditor editor = new(before.Crush);
            edit(editor);
            _world.Monitor.Map = before with { Crush = editor.ToMap() };
            return new CommandResult { Status = CommandStatus.Ok, Message = "moved" };
        };
        (int code, _, string error) = await _world.RunAsync("osd", "crush", "move", item, location);
        Assert.Equal(ExitCode.Done, code);
        return error;
    }
}
