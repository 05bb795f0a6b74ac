using Cairn.Maps.Auth;
using Cairn.Messaging.DataPlane.Frames;

namespace Cairn.Simulation.Cluster;

/// <summary>An OSD's end of a client's connection, which is simulated or, in Cairn.InProcess, a real one.</summary>
public interface IClientLink
{
    ClientPermissions Rights { get; }

    void Reply(Frame frame);
}
