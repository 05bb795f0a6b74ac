using Cairn.Osd.Smart;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Smart;

/// <summary>Follows a warning from smartctl to an OSD. A script takes the place of smartctl.</summary>
public sealed class SmartReportingTests : IDisposable
{
    private const string Healthy = """{ "serial_number": "Z123", "smart_status": { "passed": true } }""";
    private const string Failing = """{ "serial_number": "Z123", "smart_status": { "passed": false } }""";

    private static readonly PhysicalDisk Disk = new("/dev/sdb", "wwid-1");

    private readonly string _root = Directory.CreateTempSubdirectory("cairn-smart-").FullName;

    private string Summary => Path.Combine(_root, "summary.json");

    public void Dispose() => Directory.Delete(_root, recursive: true);

    [Fact]
    public async Task A_warning_follows_its_disk_when_the_device_names_change()
    {
        await CollectAsync(Failing);

        SmartReporter reporter = StartOsd(Disk with { Device = "/dev/sdc" }, new PhysicalDisk("/dev/sdb", "wwid-2"));

        Assert.Equal([("/dev/sdc", "Z123")], reporter.FailingDisks.Select(static disk => (disk.Device, disk.Serial)));
    }

    [Theory]
    [InlineData("{}", true)]
    [InlineData("invalid option", true)]
    [InlineData(Healthy, false)]
    public async Task Only_a_successful_check_clears_a_warning(string laterOutput, bool isStillFailing)
    {
        await CollectAsync(Failing);
        await CollectAsync(laterOutput);

        Assert.Equal(isStillFailing, StartOsd(Disk).FailingDisks.Count > 0);
    }

    [Fact]
    public async Task An_OSD_keeps_a_warning_while_the_summary_is_missing_or_damaged()
    {
        await CollectAsync(Failing);
        SmartReporter reporter = StartOsd(Disk);

        File.Delete(Summary);
        reporter.Refresh();
        await File.WriteAllTextAsync(Summary, """{ "wwid-1": {} }""");
        reporter.Refresh();
        Assert.Single(reporter.FailingDisks);

        await CollectAsync(Healthy);
        reporter.Refresh();
        Assert.Empty(reporter.FailingDisks);
    }

    [Fact]
    public void The_disks_are_found_under_encryption_arrays_and_partitions()
    {
        WriteFile("sda/device/wwid", "wwid-a");
        WriteFile("sda/sda2/partition", "2");
        WriteFile("nvme0n1/size", "1");
        LinkSlave("md0", "sda/sda2");
        LinkSlave("md0", "nvme0n1");
        LinkSlave("dm-0", "md0");

        Assert.Equal(
            [new PhysicalDisk("/dev/nvme0n1", "/dev/nvme0n1"), new PhysicalDisk("/dev/sda", "wwid-a")],
            PhysicalDisk.ListUnder(Path.Combine(_root, "dm-0"))
        );
    }

    private string WriteFile(string name, string content)
    {
        string path = Path.Combine(_root, name);
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        File.WriteAllText(path, content);
        return path;
    }

    private void LinkSlave(string device, string slave)
    {
        string slaves = Directory.CreateDirectory(Path.Combine(_root, device, "slaves")).FullName;
        Directory.CreateSymbolicLink(Path.Combine(slaves, Path.GetFileName(slave)), $"../../{slave}");
    }

    /// <summary>Like smartctl for a failing disk, the script exits with an error.</summary>
    private async Task CollectAsync(string output)
    {
        string script = WriteFile("smartctl.sh", $"echo '{output}'; exit 8");
        SmartCollector collector = new(["sh", script], Summary, TextWriter.Null, TimeProvider.System);
        await collector.CollectAsync([Disk]);
    }

    private SmartReporter StartOsd(params PhysicalDisk[] disks)
    {
        SmartReporter reporter = new(disks, Summary, NullLogger.Instance);
        reporter.Refresh();
        return reporter;
    }
}
