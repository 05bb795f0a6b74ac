namespace Cairn.Osd.Scheduling;

/// <summary>
/// The scheduling class of disk work. These correspond to Ceph's <c>client</c>, <c>background_recovery</c> and
/// <c>background_best_effort</c>.
/// </summary>
internal enum WorkClass
{
    Client,
    Recovery,
    Scrub,
}
