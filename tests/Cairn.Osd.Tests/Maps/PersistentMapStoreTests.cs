using Cairn.Crush;
using Cairn.Maps;
using Cairn.Osd.Maps;
using Cairn.Store;

namespace Cairn.Osd.Tests.Maps;

/// <summary>The newest map is stored on the OSD's disk, regardless of what the monitors have lost.</summary>
public sealed class PersistentMapStoreTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-map-").FullName;

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public async Task The_last_saved_map_is_read_back_after_any_number_of_epochs_and_restarts()
    {
        ObjectStore.Create(
            _directory,
            new StoreIdentity(Guid.NewGuid(), Guid.NewGuid(), 0),
            new StoreOptions { CapacityBytes = 64 << 20 }
        );
        OsdMap map = new()
        {
            Fsid = Guid.NewGuid(),
            Epoch = new Epoch(1),
            Crush = CrushMap.CreateDefault(),
        };
        for (int start = 0; start < 3; start++)
        {
            await using ObjectStore store = await ObjectStore.OpenAsync(
                _directory,
                new StoreOptions(),
                CancellationToken.None
            );
            OsdMap? known = PersistentMapStore.ReadNewest(store);
            Assert.Equal(start == 0 ? null : map, known);
            Assert.Equal(start == 0 ? 0 : map.Digest, known?.Digest ?? 0);
            var stored = new PersistentMapStore(store);
            for (int i = 0; i < 1500; i++) // More incrementals than are stored with one full map.
            {
                map = (map with { ModifiedUnixMs = map.ModifiedUnixMs + 1000 + i }).AsSuccessorOf(map);
                stored.Save(map);
                Assert.True(i % 100 != 0 || map.Equals(PersistentMapStore.ReadNewest(store)));
            }
        }
    }
}
