using Cairn.Maps.Losses;

namespace Cairn.Buckets.Maintenance;

/// <summary>
/// The backlogs that the gateways have measured, by name. They are only reports, so no work depends on their object.
/// </summary>
public sealed class BacklogStore(BucketStore store)
{
    private static readonly string ObjectName = ServiceObject.S3Maintenance.Name;

    /// <returns>Those of the backlogs that exist and are readable.</returns>
    public async Task<Dictionary<string, MaintenanceBacklog>> ReadAsync(string[] names, CancellationToken token)
    {
        Dictionary<string, MaintenanceBacklog> backlogs = [];
        try
        {
            foreach ((string name, byte[] raw) in await store.Pool.GetOmapAsync(ObjectName, names, token))
            {
                backlogs.Add(name, MaintenanceBacklog.Parser.ParseFrom(raw));
            }
        }
        catch (Exception e) when (e is ObjectNotFoundException or InvalidProtocolBufferException)
        {
            // What is missing is measured and written again. The first write creates the object.
        }

        return backlogs;
    }

    /// <summary>Replaces a backlog, unless there is not even space for that.</summary>
    public Task WriteAsync(string name, MaintenanceBacklog backlog, CancellationToken token)
    {
        ObjectOperation write = new ObjectOperation().SetOmapEvenIfFull(name, backlog.ToByteArray());
        return store.Pool.OperateAsync(ObjectName, write, token).SkipIfFullAsync();
    }
}
