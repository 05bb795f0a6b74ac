namespace Cairn.Cluster.Tests.Hostile;

/// <summary>The data that a kind of key can reach on the OSDs.</summary>
internal enum DataAccess
{
    None,
    Objects,
    Volume,
}
