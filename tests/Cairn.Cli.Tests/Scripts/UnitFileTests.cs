using System.IO.Enumeration;
using System.Text.RegularExpressions;

namespace Cairn.Cli.Tests.Scripts;

/// <summary>
/// Checks the properties of the systemd units and the udev rule on which the isolation of a host's daemons depends.
/// </summary>
public sealed class UnitFileTests
{
    [Fact]
    public void An_OSD_is_not_in_the_group_that_can_read_the_keys_of_monitors()
    {
        Assert.Equal(["cairn-mon"], GetValues("cairn-mon@", "Group"));
        Assert.Equal(["cairn-mon"], GetValues("cairn-mon@", "User"));

        // Its owner could replace the monitors' data.
        Assert.DoesNotContain("cairn", GetValues("cairn-osd@", "StateDirectory"));
        Assert.DoesNotContain(
            "cairn-mon",
            GetValues("cairn-osd@", "Group").Concat(GetValues("cairn-osd@", "SupplementaryGroups"))
        );
        // Otherwise systemd would change the group of all data whenever the other kind of daemon starts.
        Assert.Empty(GetValues("cairn-mon@", "StateDirectory").Intersect(GetValues("cairn-osd@", "StateDirectory")));
    }

    [Fact]
    public void The_NBD_server_has_its_own_identity_and_state_directory()
    {
        Assert.Equal(["CAIRN_ID=.host"], GetValues("cairn-nbd", "Environment"));
        Assert.Equal(["cairn-nbd"], GetValues("cairn-nbd", "StateDirectory"));
    }

    [Theory]
    [InlineData("cairn-nbd")]
    [InlineData("cairn-attach@")]
    [InlineData("cairn-attach-encrypted@")]
    [InlineData("cairn-unlock@")]
    [InlineData("cairn-smart")]
    public void A_unit_that_runs_as_root_is_confined(string unit)
    {
        Assert.Contains("~@privileged", GetValues(unit, "SystemCallFilter"));
        Assert.NotEmpty(GetValues(unit, "CapabilityBoundingSet"));
        Assert.DoesNotContain("CAP_DAC_OVERRIDE", GetValues(unit, "CapabilityBoundingSet"));
    }

    [Fact]
    public void The_SMART_check_cannot_reach_the_sockets_of_systemd() =>
        Assert.Equal(["none"], GetValues("cairn-smart", "RestrictAddressFamilies"));

    [Theory]
    [InlineData("vms/db", false)]
    [InlineData(".vms../db@..", false)]
    [InlineData("../sda", true)]
    [InlineData("./db", true)]
    [InlineData("..", true)]
    [InlineData("vms/..", true)]
    [InlineData("/etc", true)]
    [InlineData("vms/../../../etc/cron.d/job", true)]
    public void The_udev_rule_skips_names_that_would_leave_the_directory(string name, bool isSkipped)
    {
        string rules = File.ReadAllText(Path.Combine(Repository.Root, "systemd/60-cairn.rules"));
        Match guard = Regex.Match(
            rules[..rules.IndexOf("SYMLINK", StringComparison.Ordinal)],
            "ATTRS{backend}==\"([^\"]*)\", GOTO=\"cairn_end\""
        );
        Assert.Equal(
            isSkipped,
            guard
                .Groups[1]
                .Value.Split('|')
                .Any(p => FileSystemName.MatchesSimpleExpression(p, $"cairn {name} 1 00ff rw"))
        );
    }

    private static string[] GetValues(string unit, string setting) =>
        [
            .. File.ReadLines(Path.Combine(Repository.Root, $"systemd/{unit}.service"))
                .Where(line => line.StartsWith($"{setting}=", StringComparison.Ordinal))
                .SelectMany(line => line[(setting.Length + 1)..].Split(' ')),
        ];
}
