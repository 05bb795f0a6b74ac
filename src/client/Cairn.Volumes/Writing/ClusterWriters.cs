using System.Collections;
using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>Who may write a volume, as the map has it.</summary>
/// <param name="place">See <see cref="NamespaceWriter.Place"/>.</param>
/// <param name="shares">Others who share the volume may write beside this process.</param>
internal sealed class ClusterWriters(CairnClient client, PoolContext data, string id, string place, bool shares) : IVolumeWriters
{
    private readonly NamespaceControl _control = client.ControlOf(data, place);
    private readonly VolumeBook _book = VolumeBook.Of(client);

    public NamespaceState State => _control.State ?? new NamespaceState(new NamespaceId(data.PoolId, data.Namespace));

    public bool IsLeftTaken => _control.Own is not null && !_book.Held.ContainsKey(id);

    public string? OtherWriter => OthersIn(State) is [_, ..] others ? Describe(others) : null;

    public async Task<(Epoch Since, BitArray Exist)> TakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection)
    {
        if (!ReferenceEquals(_book.Held.GetOrAdd(id, this), this))
        {
            throw new VolumeException(
                ErrorCode.VolumeInUse, "this program has the volume open to write already: share that, or close it first");
        }

        try
        {
            return await TryTakeAsync(names, objection).ConfigureAwait(false);
        }
        catch
        {
            LetGo();
            throw;
        }
    }

    public Task<BitArray> FindAsync(IReadOnlyList<string> names) => data.FindObjectsAsync(names, CancellationToken.None);

    public async Task ReleaseAsync(bool mayReturn)
    {
        bool isHeld = ReferenceEquals(_book.Held.GetValueOrDefault(id), this) || (IsLeftTaken && _book.Held.TryAdd(id, this));
        if (!isHeld && (mayReturn || place.Length == 0))
        {
            return; // The volume was lost, and another user in this process may hold it by now.
        }

        try
        {
            await (isHeld ? _control.ReleaseAsync(CancellationToken.None, mayReturn) : _control.LeaveAsync(CancellationToken.None))
                .ConfigureAwait(false);
        }
        catch (IOException)
        {
            // The next writer can take the volume anyway.
        }
        finally
        {
            LetGo();
        }
    }

    public async Task WhenLostAsync(Epoch since, CancellationToken cancellationToken)
    {
        await _control.WaitUntilLostAsync(since, cancellationToken).ConfigureAwait(false);
        LetGo();
    }

    public void LetGo() => _book.Held.TryRemove(new KeyValuePair<string, object>(id, this));

    /// <summary>Describes the writers for a message.</summary>
    public static string Describe(IEnumerable<NamespaceWriter> writers) => string.Join(", ", writers.Select(static w =>
        $"{w.Entity} on {w.Host} since {DateTimeOffset.FromUnixTimeMilliseconds(w.SinceUnixMs).ToLocalTime():yyyy-MM-dd HH:mm:ss}"));

    private async Task<(Epoch Since, BitArray Exist)> TryTakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection)
    {
        while (true)
        {
            Epoch seen = client.Map.Epoch; // Read first, so that our command fails if somebody takes the volume while we check.
            NamespaceState state = State;
            if (state.Removal is not null)
            {
                throw new VolumeTakenException("the volume was removed");
            }

            if (objection?.Invoke(state) is { } why)
            {
                throw new VolumeTakenException(why);
            }

            try
            {
                // A writer that does not share the volume relies on being alone, and would not see our writes.
                bool share = shares && OthersIn(state).All(static w => w.Shares);
                return await _control.TakeAsync(seen, share, names, CancellationToken.None, shares).ConfigureAwait(false);
            }
            catch (NamespaceChangedException)
            {
                // Another client was faster. By now we have the map that says which.
            }
        }
    }

    private NamespaceWriter[] OthersIn(NamespaceState state) => [.. state.Writers.Where(w => w.Incarnation != client.Id)];
}
