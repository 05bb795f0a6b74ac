using System.IO.Enumeration;
using System.Text.RegularExpressions;
using Cairn.Linux;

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
    [InlineData("cairn-nbd-helper")]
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

    public static TheoryData<string> Services =>
        [
            .. Directory
                .GetFiles(Path.Combine(Repository.Root, "systemd"), "*.service")
                .Select(static path => Path.GetFileNameWithoutExtension(path)),
        ];

    [Theory]
    [MemberData(nameof(Services))]
    public async Task Every_service_scores_OK_or_better(string unit)
    {
        // A template can be analyzed only as an instance. The threshold is the highest exposure, in tenths.
        using TestDirectory directory = new();
        string instance = Path.Combine(directory.Path, unit.EndsWith('@') ? $"{unit}1.service" : $"{unit}.service");
        File.Copy(Path.Combine(Repository.Root, $"systemd/{unit}.service"), instance);

        string[] command = ["systemd-analyze", "security", "--offline=true", "--threshold=49", instance];
        string report = await Tool.RunAsync(command, TestContext.Current.CancellationToken);

        Assert.Matches("Overall exposure level .* (OK|SAFE|PERFECT)", report);
    }

    /// <summary>The key belongs to root, which therefore needs no capability to read it.</summary>
    [Theory]
    [MemberData(nameof(Services))]
    public void The_CA_key_is_hidden_from_every_service_that_starts_as_root(string unit)
    {
        bool hasOwnUser = GetValues(unit, "User").Length > 0 || GetValues(unit, "DynamicUser") is ["yes"];
        string[] hidden = GetValues(unit, "InaccessiblePaths");

        Assert.True(hasOwnUser || hidden.Contains("-/etc/cairn/tls/ca.key") || hidden.Contains("-/etc/cairn"));
    }

    [Fact]
    public void Of_the_NBD_services_one_has_the_network_and_the_other_has_the_devices()
    {
        Assert.Contains(
            "--user cairn-nbd",
            string.Join(' ', GetValues("cairn-nbd", "ExecStart")),
            StringComparison.Ordinal
        );
        Assert.DoesNotContain("CAP_SYS_ADMIN", GetValues("cairn-nbd", "CapabilityBoundingSet"));
        Assert.Equal(["AF_UNIX", "AF_NETLINK"], GetValues("cairn-nbd-helper", "RestrictAddressFamilies"));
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
