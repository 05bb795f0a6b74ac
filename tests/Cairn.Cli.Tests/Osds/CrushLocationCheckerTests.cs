using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using CrushLocation = Cairn.Crush.CrushLocation;

namespace Cairn.Cli.Tests.Osds;

public sealed class CrushLocationCheckerTests : IAsyncDisposable
{
    private readonly CliFixture _world = new();

    public ValueTask DisposeAsync() => _world.DisposeAsync();

    private static void PutInNewHost(CrushEditor crush) =>
        crush.CreateOrMoveDevice(1, 0, CrushLocation.ParseAll("root=default host=new"));

    [Fact]
    public async Task Moving_an_OSD_warns_that_it_will_move_back_and_shows_how_to_prevent_that()
    {
        Assert.Contains(
            "osd.1 will move out of host=new at the next restart unless crush_location is updated. "
                + "To make the new location permanent, run: cairn config set osd.1 crush_location \"root=default host=new\"\n",
            await MoveAsync("osd.1", "host=new", PutInNewHost),
            StringComparison.Ordinal
        );
    }

    [Theory]
    [InlineData("osd.1", "root=default host=new")]
    [InlineData("osd", "")]
    public async Task No_warning_is_printed_if_a_central_option_keeps_the_OSD_in_place(string section, string value)
    {
        _world.Monitor.Config.Options.Add(
            new GetConfigReply.Types.Option
            {
                Section = section,
                Name = "crush_location",
                Value = value,
            }
        );
        Assert.Equal("", await MoveAsync("osd.1", "host=new", PutInNewHost));
    }

    [Fact]
    public async Task No_warning_is_printed_if_a_host_moves_together_with_its_OSDs() =>
        Assert.Equal(
            "",
            await MoveAsync("h1", "rack=r", static crush =>
                crush.Move("h1", CrushLocation.ParseAll("root=default rack=r"))
            )
        );

    private async Task<string> MoveAsync(string item, string location, Action<CrushEditor> edit)
    {
        OsdMap before = _world.Cluster.Map;
        _world.Monitor.CreateResult = () =>
        {
            CrushEditor editor = new(before.Crush);
            edit(editor);
            _world.Monitor.Map = before with { Crush = editor.ToMap() };
            return new CommandResult { Status = CommandStatus.Ok, Message = "moved" };
        };
        (int code, _, string error) = await _world.RunAsync("osd", "crush", "move", item, location);
        Assert.Equal(ExitCode.Success, code);
        return error;
    }
}
