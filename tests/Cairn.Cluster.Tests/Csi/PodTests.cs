using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>Tests the entry point of the chart's OSD containers. The scenarios are in the script <c>pods</c>.</summary>
[Soak]
public sealed class PodTests
{
    [Fact]
    public Task An_interrupted_creation_never_gives_two_disks_one_UUID() => RunAsync("interrupted_creation");

    [Fact]
    public Task A_device_whose_formatting_was_killed_is_formatted_again() => RunAsync("interrupted_device");

    [Fact]
    public Task An_incomplete_device_is_used_again_after_both_ends_have_been_zeroed() => RunAsync("abandoned_device");

    [Fact]
    public Task An_existing_OSD_starts_while_another_container_hangs_with_the_lock() => RunAsync("blocked_node");

    [Fact]
    public Task A_missing_disk_is_not_replaced_by_an_empty_one() => RunAsync("missing_disk");

    [Fact]
    public Task An_OSD_that_the_monitors_do_not_know_runs_and_keeps_its_pod_ready() => RunAsync("removed_osd");

    [Fact]
    public Task A_size_that_exceeds_the_file_system_is_refused() => RunAsync("oversized_directory");

    [Fact]
    public Task Pods_that_an_upgrade_restarts_together_are_checked_together() => RunAsync("upgrade");

    [Fact]
    public Task An_invalid_option_is_refused_before_an_upgrade() => RunAsync("invalid_option");

    [Fact]
    public Task A_daemon_without_metrics_passes_the_liveness_probe() => RunAsync("without_metrics");

    private static async Task RunAsync(string scenario)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "creating containers requires root");
        string scripts = Path.Combine(AppContext.BaseDirectory, "Csi");
        DirectoryInfo work = Directory.CreateTempSubdirectory("cairn-pods-");
        try
        {
            (
                await CairnExecutable.RunAsync(
                    Path.Combine(scripts, "pods"),
                    [
                        Path.GetDirectoryName(CairnExecutable.GetPath("cairn"))!,
                        Path.Combine(scripts, "cairn-pod"),
                        work.FullName,
                        scenario,
                    ]
                )
            ).EnsureSuccess();
        }
        finally
        {
            work.Delete(recursive: true);
        }
    }
}
