namespace Cairn.Cluster.Tests.Documentation;

/// <summary>
/// Tests the bootstrap scripts with real daemons, directories and loop devices. The scenarios are in the script
/// <c>provisioning</c>.
/// </summary>
public sealed class ProvisioningTests
{
    [Fact]
    public Task A_single_host_gets_a_working_pool_and_gives_each_daemon_only_its_own_files() => RunAsync("single_host");

    [Fact]
    [Soak]
    public Task A_new_cluster_is_completed_although_each_run_is_killed() => RunAsync("killed_start");

    [Fact]
    [Soak]
    public Task A_disk_is_prepared_and_wiped_although_the_commands_are_killed() => RunAsync("killed_disks");

    [Fact]
    [Soak]
    public Task Concurrent_commands_give_each_disk_one_OSD_which_follows_its_device() =>
        RunAsync("concurrent_commands");

    private static Task RunAsync(string scenario) =>
        MarkdownPageTests.RunOnFreshHostAsync(_ =>
            $"bash tests/Cairn.Cluster.Tests/Documentation/provisioning {scenario}\n"
        );
}
