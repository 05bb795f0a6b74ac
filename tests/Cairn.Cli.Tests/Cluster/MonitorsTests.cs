using System.Net;
using System.Net.Sockets;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.ControlPlane;

namespace Cairn.Cli.Tests.Cluster;

public sealed class MonitorsTests
{
    [Fact]
    public async Task A_monitor_that_hangs_is_one_that_does_not_answer()
    {
        using TempFolder folder = new();
        using TcpListener hung = new(IPAddress.Loopback, 0); // The kernel takes the connection, and nobody answers.
        hung.Start();
        Guid fsid = Guid.NewGuid();
        using (ClusterCa ca = ClusterCa.Create(folder.Path, fsid, TimeProvider.System))
        {
            ca.Issue(folder.Path, EntityName.Client("admin"), TimeProvider.System);
        }

        string conf = folder.Write(
            "cairn.conf",
            $"[global]\nfsid = {fsid}\nmon_host = {hung.LocalEndpoint}\ntls_dir = {folder.Path}\nrados_mon_op_timeout = 2500ms\n");
        await using Monitors monitors = new(CairnConfig.Load(conf, "client.admin"), TimeProvider.System);
        MonitorException e = await Assert.ThrowsAsync<MonitorException>(() => monitors.MonStatAsync(CancellationToken.None));
        ErrorAssert.Is(ErrorCode.MonitorUnreachable, e);
    }
}
