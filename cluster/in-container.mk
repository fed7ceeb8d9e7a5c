# The whole Makefile of a system that cannot build annal. It must work with GNU make 3.81, which macOS has.

.PHONY: $(CONTAINER_GOALS)
.NOTPARALLEL:
$(CONTAINER_GOALS):
	@sh cluster/in-container.sh $@
