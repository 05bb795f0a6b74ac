namespace Cairn.Simulation.Network;

/// <summary>A node at an address: a monitor, a client, or the successive processes of an OSD.</summary>
public interface INetworkNode
{
    bool IsRunning { get; }

    /// <summary>Incremented on each restart. Messages to an earlier process are lost.</summary>
    int ProcessNumber { get; }

    /// <summary>Called when the connection breaks. Unanswered messages may have been lost.</summary>
    void OnConnectionLost(Address other);
}
