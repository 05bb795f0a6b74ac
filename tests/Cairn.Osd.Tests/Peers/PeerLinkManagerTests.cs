using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Osd.Peers;
using Cairn.Security;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests.Peers;

public sealed class PeerLinkManagerTests : IDisposable
{
    private static readonly OsdId Self = new(0);
    private static readonly OsdId Peer = new(1);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-osd-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    /// <summary>
    /// The first connection attempt never completes here. On a network that has recovered it would, but only after
    /// TCP's next retransmission.
    /// </summary>
    [Fact]
    public async Task An_OSD_that_is_up_again_does_not_wait_for_connections_of_its_previous_incarnation()
    {
        Guid fsid = Guid.NewGuid();
        using (ClusterCa ca = ClusterCa.Create(_directory, fsid, TimeProvider.System))
        {
            ca.Issue(_directory, EntityName.Osd(Self.Value), TimeProvider.System);
        }

        using EntityIdentity identity = EntityIdentity.Load(_directory, EntityName.Osd(Self.Value));

        // The kernel accepts connections, but nothing ever responds.
        using TcpListener silent = new(IPAddress.Loopback, 0);
        silent.Start();
        PeerLinkManager links = new(
            Self,
            new DataConnector(
                new DataPlaneOptions
                {
                    Fsid = fsid,
                    Identity = identity,
                    LocalSockets = false,
                    ConnectTimeout = TimeSpan.FromHours(1),
                }
            ),
            NullLogger.Instance
        );
        OsdMap CreateMap(uint epoch, bool isUp, uint upFrom) =>
            new()
            {
                Fsid = fsid,
                Epoch = new Epoch(epoch),
                Crush = CrushMap.CreateDefault(),
                Osds =
                [
                    new OsdState
                    {
                        Uuid = Guid.Empty,
                        Up = isUp,
                        UpFrom = new Epoch(upFrom),
                    },
                    new OsdState
                    {
                        Uuid = Guid.Empty,
                        Up = true,
                        UpFrom = new Epoch(1),
                        DataAddress = silent.LocalEndpoint.ToString()!,
                    },
                ],
            };
        Frame CreateMessage() => new OpRejectedFrame(new RequestId(1, 1), new Epoch(1), new Epoch(1));

        links.SetMap(CreateMap(2, isUp: true, upFrom: 2));
        links.Send(Peer, CreateMessage(), null);
        using Socket first = await silent.AcceptSocketAsync();
        links.SetMap(CreateMap(3, isUp: false, upFrom: 2));
        links.SetMap(CreateMap(4, isUp: true, upFrom: 4));
        links.Send(Peer, CreateMessage(), null);

        using Socket second = await silent.AcceptSocketAsync().WaitAsync(Hang.Limit);
        links.CloseAll();
    }
}
