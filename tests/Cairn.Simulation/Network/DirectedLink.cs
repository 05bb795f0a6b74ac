namespace Cairn.Simulation.Network;

/// <summary>One direction of the connection between two nodes.</summary>
public readonly record struct DirectedLink(Address From, Address To)
{
    /// <summary>Lists the links from each of the senders to each of the receivers.</summary>
    public static IEnumerable<DirectedLink> ListAll(IReadOnlyList<Address> senders, IReadOnlyList<Address> receivers)
    {
        foreach (Address sender in senders)
        {
            foreach (Address receiver in receivers)
            {
                yield return new DirectedLink(sender, receiver);
            }
        }
    }
}
