using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Tests;

public sealed class AuthCommandTests
{
    private readonly World _world = new();

    [Fact]
    public void A_client_is_added_once_given_other_capabilities_and_removed()
    {
        Ok(Add("client.backup", "allow r", "allow rw pool=x"));
        Ok(Add("client.backup", "allow r", "allow rw pool=x"));
        Assert.Equal(new ClientCaps("allow r", "allow rw pool=x"), _world.Map.Auth["client.backup"]);
        Assert.Equal(CommandStatus.Exists, _world.Command(Add("client.backup", "allow r", "allow *")).Status);

        Ok(SetCaps("client.backup", "", "allow r"));
        Assert.Equal(new ClientCaps("", "allow r"), _world.Map.Auth["client.backup"]);
        Assert.Contains(_world.Events, e => e.Message == "client.backup has mon '' osd 'allow r'");

        Ok(new Command { AuthRemove = new AuthRemove { Entity = "client.backup" } });
        Ok(new Command { AuthRemove = new AuthRemove { Entity = "client.backup" } });
        Assert.Empty(_world.Map.Auth);
    }

    [Theory]
    [InlineData("backup", "", "", ErrorCode.InvalidName)]
    [InlineData("osd.3", "", "", ErrorCode.InvalidName)]
    [InlineData("client.", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a/b", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a\n", "", "", ErrorCode.InvalidName)]
    [InlineData("client.a", "allow q", "", ErrorCode.CapsInvalid, "mon 'allow q'", "'q'")]
    [InlineData("client.a", "", "allow rw where=x", ErrorCode.CapsInvalid, "osd 'allow rw where=x'", "pool=NAME")]
    public void A_name_or_capability_that_makes_no_sense_is_refused(
        string entity, string mon, string osd, ErrorCode code, params string[] mentions)
    {
        ChangeResult result = _world.Command(Add(entity, mon, osd));
        Assert.Equal(CommandStatus.Invalid, result.Status);
        ResultAssert.Is(code, result, mentions);
        Assert.Empty(_world.Map.Auth);
    }

    [Fact]
    public void The_administrator_can_lock_nobody_out_for_ever()
    {
        Assert.Equal(CommandStatus.Refused, _world.Command(SetCaps("client.admin", "allow rw", "allow *")).Status);
        Assert.Equal(CommandStatus.Refused, _world.Command(new Command { AuthRemove = new AuthRemove { Entity = "client.admin" } }).Status);
        Ok(SetCaps("client.admin", "allow *", "allow r"));
        Assert.Equal("allow r", _world.Map.Auth["client.admin"].Osd);
    }

    [Theory]
    [InlineData("client.backup", CommandStatus.Ok)]
    [InlineData("client.backup:1234567", CommandStatus.Ok)]
    [InlineData("backup", CommandStatus.Invalid)]
    [InlineData("client.backup:", CommandStatus.Invalid)]
    [InlineData("client.backup:abc", CommandStatus.Invalid)]
    [InlineData("osd.3", CommandStatus.Invalid)]
    public void A_ban_that_would_stop_nobody_is_refused(string who, CommandStatus expected)
    {
        Assert.Equal(expected, _world.Command(new Command { BlocklistAdd = new BlocklistAdd { Who = who } }).Status);
        Assert.Equal(expected == CommandStatus.Ok ? 1 : 0, _world.Map.Blocklist.Count);
    }

    [Fact]
    public void Who_was_never_added_can_be_given_nothing() =>
        Assert.Equal(CommandStatus.NotFound, _world.Command(SetCaps("client.none", "allow r", "")).Status);

    private static Command Add(string entity, string mon, string osd) =>
        new() { AuthAdd = new AuthAdd { Entity = entity, Caps = new Capabilities { Mon = mon, Osd = osd } } };

    private static Command SetCaps(string entity, string mon, string osd) =>
        new() { AuthCaps = new AuthCaps { Entity = entity, Caps = new Capabilities { Mon = mon, Osd = osd } } };

    private void Ok(Command command)
    {
        ChangeResult result = _world.Command(command);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }
}
