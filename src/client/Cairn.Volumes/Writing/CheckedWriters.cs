using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Checks at a process's first write that the volume is still what it was when it was opened. Somebody may have restored it in between, and
/// a file system that remembers the old contents would corrupt it.
/// </summary>
/// <param name="writers">The cluster's record of who may write.</param>
/// <param name="findObjection">Says why the volume may not be written as it was opened; null: it may.</param>
/// <param name="lose">Called if it may not be written. It then has to be opened again first.</param>
internal sealed class CheckedWriters(IVolumeWriters writers, Func<Task<string?>> findObjection, Action lose) : IVolumeWriters
{
    public string? OtherWriter => writers.OtherWriter;

    public bool IsLeftTaken => writers.IsLeftTaken;

    public NamespaceState State => writers.State;

    public async Task<(Epoch Since, BitArray Exist)> TakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection)
    {
        // Check first, so that the volume is not taken from somebody for nothing. Check again once it is ours, because a restore may have
        // begun in between.
        string? why = await findObjection().ConfigureAwait(false);
        (Epoch, BitArray) taken = default;
        if (why is null)
        {
            taken = await writers.TakeAsync(names, objection).ConfigureAwait(false);
            bool isOurs = false;
            try
            {
                why = await findObjection().ConfigureAwait(false);
                isOurs = why is null;
            }
            finally
            {
                await (isOurs ? Task.CompletedTask : writers.ReleaseAsync(mayReturn: true)).ConfigureAwait(false);
            }
        }

        if (why is not null)
        {
            lose();
            throw new VolumeTakenException(why);
        }

        return taken;
    }

    public Task<BitArray> FindAsync(IReadOnlyList<string> names) => writers.FindAsync(names);

    public Task ReleaseAsync(bool mayReturn) => writers.ReleaseAsync(mayReturn);

    public Task WhenLostAsync(Epoch since, CancellationToken cancellationToken) => writers.WhenLostAsync(since, cancellationToken);

    public void LetGo() => writers.LetGo();
}
