using Cairn.Backups.Buckets;
using Cairn.Buckets.Index;

namespace Cairn.S3.Tests;

/// <summary>Applies the copier's plans to a model of a key, while the source changes and copies are interrupted.</summary>
public sealed class CopyPlanTests
{
    private const string Source = "source";
    private const long NowMs = 1_000_000;

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Interrupted_copies_converge_and_never_destroy_locked_or_foreign_versions(bool isCairn)
    {
        for (int seed = 0; seed < 400; seed++)
        {
            Random random = new(seed);
            CopyRules rules = new(Source, KeepsRemoved: seed % 5 == 0, isCairn, isCairn, NowMs);
            Model model = new(rules, random);
            for (int step = 0; step < 30; step++)
            {
                model.ChangeSource(mayLock: seed % 2 == 0);
                if (seed % 3 == 0 && random.Next(20) == 0)
                {
                    model.WriteDestination();
                }

                if (random.Next(3) == 0)
                {
                    model.Copy(maxSteps: random.Next(3));
                }
                else if (random.Next(2) == 0)
                {
                    model.Copy(int.MaxValue);
                    model.RequireConverged(seed);
                }
            }
        }
    }

    [Fact]
    public void A_version_that_a_listing_omits_needs_confirmation()
    {
        ObjectRecord original = new() { Id = "1" };
        ObjectRecord copy = new() { Id = "a", Origin = CopyPlan.CreateOrigin(original, Source) };

        Assert.Equal(["1"], CopyPlan.Create([], [copy], new(Source, false, true, true, NowMs)).AbsentIds);
        Assert.False(CopyPlan.Create([], [copy], new("another source", false, true, true, NowMs)).HasWork);
    }

    [Theory]
    [InlineData("GOVERNANCE", 5, "GOVERNANCE", 9, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 9, "GOVERNANCE", 5, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 5, "COMPLIANCE", 5, "COMPLIANCE", 5)]
    [InlineData("COMPLIANCE", 5, "GOVERNANCE", 9, "COMPLIANCE", 5)]
    [InlineData("GOVERNANCE", 9, "COMPLIANCE", 5, "GOVERNANCE", 9)]
    [InlineData("GOVERNANCE", 5, "", 0, "GOVERNANCE", 5)]
    [InlineData("", 0, "COMPLIANCE", 1, "", 0)]
    public void A_retention_is_only_ever_strengthened(
        string copyMode,
        int copyTime,
        string originalMode,
        int originalTime,
        string expectedMode,
        int expectedTime
    )
    {
        ObjectRecord original = new() { RetentionMode = originalMode, RetainUntilMs = originalTime * NowMs };
        ObjectRecord copy = new()
        {
            RetentionMode = copyMode,
            RetainUntilMs = copyTime * NowMs,
            Origin = new(),
        };

        ObjectRecord result = CopyPlan.PlanUpdate(original, copy, NowMs) ?? copy;

        Assert.Equal((expectedMode, expectedTime * NowMs), (result.RetentionMode, result.RetainUntilMs));
    }

    /// <summary>The ETag of a version stands for its data.</summary>
    private sealed class Model(CopyRules rules, Random random)
    {
        private readonly List<ObjectRecord> _source = [];
        private readonly List<ObjectRecord> _destination = [];
        private int _clock;

        public void ChangeSource(bool mayLock)
        {
            int action = random.Next(6);
            if (action < 2 && _source.Count > 0)
            {
                _source.RemoveAt(random.Next(_source.Count));
                return;
            }

            _clock++;
            bool isNull = !mayLock && random.Next(4) == 0;
            _source.RemoveAll(version => isNull && version.IsNull);
            _source.Add(
                new ObjectRecord
                {
                    Id = $"{_clock}",
                    IsNull = isNull,
                    IsDeleteMarker = action == 2,
                    ModifiedMs = _clock,
                    Etag = action == 2 ? "" : $"data {_clock}",
                    LegalHold = mayLock && action == 3,
                }
            );
        }

        public void WriteDestination() => _destination.Add(new ObjectRecord { Id = $"{++_clock}", Etag = "foreign" });

        public void Copy(int maxSteps)
        {
            CopyPlan plan = CopyPlan.Create(_source, _destination, rules);
            Assert.DoesNotContain(_source, version => plan.AbsentIds.Contains(version.GetVersionId()));
            Assert.False(plan.Additions.Count > 0 && _destination.LastOrDefault()?.Etag == "foreign");
            foreach (ObjectRecord original in plan.Additions.Take(maxSteps))
            {
                ObjectRecord copy = new(original)
                {
                    Id = $"{++_clock}",
                    IsNull = original.IsNull && rules.ReplacesNullVersion,
                };
                copy.Origin =
                    copy.IsDeleteMarker && !rules.HasMarkerOrigins ? null : CopyPlan.CreateOrigin(original, Source);
                _destination.RemoveAll(version => copy.IsNull && version.IsNull);
                _destination.Add(copy);
            }

            foreach (ObjectRecord copy in plan.Removals.Take(maxSteps - plan.Additions.Count))
            {
                Assert.False(copy.LegalHold || copy.Etag == "foreign");
                Assert.Equal(1, _destination.RemoveAll(version => version.GetVersionId() == copy.GetVersionId()));
                bool hasOtherCopy = _destination.Exists(other => other.Etag == copy.Etag);
                bool isStillWanted = rules.KeepsRemoved || _source.Exists(original => original.Etag == copy.Etag);
                Assert.True(copy.IsDeleteMarker || hasOtherCopy || !isStillWanted);
            }
        }

        public void RequireConverged(int seed)
        {
            CopyPlan plan = CopyPlan.Create(_source, _destination, rules);
            Assert.False(plan.HasWork, $"seed {seed} does not converge");
            if (plan.IsConflict)
            {
                return;
            }

            IEnumerable<string> expected = CopyPlan.SelectCopied(_source, rules).Select(static v => v.Etag);
            Assert.Equal(expected, plan.Matches.Select(static match => match.Copy.Etag));
            if (plan.Kept == 0 && !plan.HasForeignVersions)
            {
                Assert.Equal(expected, _destination.Select(static v => v.Etag));
            }
        }
    }
}
