using Cairn.Admin.Connection;
using Cairn.Maps.Commands;

namespace Cairn.Cli.Tests.Cluster;

public sealed class UncheckedCommandsTests
{
    private static Command[] CreateRevocations(string entity, bool confirm) =>
    [
        new() { AuthRevoke = new() { Entity = entity, Confirm = confirm } },
        new() { AuthIssue = new() { Certificate = new() { Entity = entity }, Confirm = confirm } },
        new() { AuthCreateToken = new() { Token = new() { Entity = entity }, Confirm = confirm } },
    ];

    [Fact]
    public void Older_monitors_get_destructive_commands_only_with_the_flag_that_skips_the_check()
    {
        Assert.Equal("--force", UncheckedCommands.GetMissingFlag(new() { PoolRemove = new() { Confirm = true } }));
        Assert.Null(UncheckedCommands.GetMissingFlag(new() { PoolRemove = new() { Force = true } }));
        Assert.All(CreateRevocations("client.admin", confirm: false), static c => Assert.NotNull(UncheckedCommands.GetMissingFlag(c)));
        Assert.All(CreateRevocations("client.admin", confirm: true), static c => Assert.Null(UncheckedCommands.GetMissingFlag(c)));
    }

    [Fact]
    public void A_new_OSD_can_get_its_certificate_from_older_monitors() =>
        Assert.All(CreateRevocations("osd.7", confirm: false), static c => Assert.Null(UncheckedCommands.GetMissingFlag(c)));
}
