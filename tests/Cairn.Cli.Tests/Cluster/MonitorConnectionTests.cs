using System.Net;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Control;
using Cairn.Hosting.Certificates;

namespace Cairn.Cli.Tests.Cluster;

public sealed class MonitorConnectionTests
{
    [Fact]
    public async Task A_hung_monitor_is_treated_as_unreachable()
    {
        using TestDirectory directory = new();

        // The kernel accepts the connection, but nothing ever responds.
        using TcpListener hung = new(IPAddress.Loopback, 0);
        hung.Start();
        Guid fsid = Guid.NewGuid();
        using (ClusterCa ca = ClusterCa.Create(directory.Path, fsid, TimeProvider.System))
        {
            ca.Issue(directory.Path, EntityName.Client("admin"), TimeProvider.System);
        }

        string conf = directory.Write(
            "cairn.conf",
            $"[global]\nfsid = {fsid}\nmon_host = {hung.LocalEndpoint}\ntls_dir = {directory.Path}\nrados_mon_op_timeout = 2500ms\n"
        );
        await using MonitorConnection monitorConnection = new(CairnClientOptions.FromFile(conf, "client.admin"));
        AdminException e = await Assert.ThrowsAsync<AdminException>(() =>
            monitorConnection.GetMonStatAsync(CancellationToken.None)
        );
        ErrorAssert.Is(ErrorCode.MonitorUnreachable, e);
    }
}
