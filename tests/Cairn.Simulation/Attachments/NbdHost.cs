using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Attachments;

/// <summary>A host with an NBD server. Its local processes and its block device outlive that server.</summary>
internal sealed class NbdHost(SimCluster simCluster, string name)
{
    public string Name => name;

    /// <summary>The newest server, which may have been killed.</summary>
    public SimNbdServer Server { get; private set; } = null!;

    /// <summary>The names of the local NBD clients that are running.</summary>
    public HashSet<string> Processes { get; } = [];

    /// <summary>The disk's device, from the start of attaching it to the end of detaching it.</summary>
    public SimDevice? Device { get; set; }

    public void StartServer()
    {
        Server = new SimNbdServer(simCluster.AddClient(host: name), guest => Processes.Contains(guest.Name));
        Device?.ResumeIn(Server);
    }
}
