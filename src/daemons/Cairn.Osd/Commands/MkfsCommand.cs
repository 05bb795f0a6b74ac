using Cairn.Configuration;
using Cairn.Store;

namespace Cairn.Osd.Commands;

/// <summary>The <c>cairn-osd mkfs</c> command.</summary>
internal static class MkfsCommand
{
    public static Task<int> RunAsync(CairnConfig config, int id, Guid? uuid)
    {
        OsdOptions options = OsdOptions.From(config, id);
        var identity = new StoreIdentity(options.Fsid, uuid ?? Guid.NewGuid(), id);
        ObjectStore.Create(options.DataDirectory, identity, options.ToStoreOptions());

        string block = options.StoreBlock is null ? "" : $" on {options.StoreBlock}";
        string fastDevice = options.StoreFastDevice is null ? "" : $" with WAL and index on {options.StoreFastDevice}";
        Console.WriteLine(
            $"created store for osd.{id} in {options.DataDirectory}{block}{fastDevice}, uuid {identity.OsdUuid}"
        );
        return Task.FromResult(0);
    }
}
