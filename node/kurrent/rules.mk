# nanopb generates the structs of KurrentDB's messages. They are included as a system header, which the warnings do not apply to.
GENERATED      := $(B)/generated
KURRENT_SCHEMA := $(GENERATED)/kurrent.pb.h
# Debian 13 has nanopb's headers in a directory of their own.
NANOPB_INCLUDE := $(addprefix -isystem ,$(wildcard /usr/include/nanopb))
COMPILE        += $(NANOPB_INCLUDE)
OBJECTS_node   += $(GENERATED)/kurrent.pb.o

$(KURRENT_SCHEMA) $(GENERATED)/kurrent.pb.c &: node/kurrent/kurrent.proto node/kurrent/kurrent.options
	@mkdir -p $(GENERATED)
	@echo "  PROTO $<"
	@protoc -Inode/kurrent -o $(GENERATED)/kurrent.pb $<
	@$(NANOPB_GENERATOR) -q -f node/kurrent/kurrent.options -D $(GENERATED) $(GENERATED)/kurrent.pb

$(GENERATED)/kurrent.pb.o: $(GENERATED)/kurrent.pb.c node/grpc/proto.h | $(COMPILER_READY)
	@$(COMPILE) -w -c $< -o $@

KURRENT_OBJECTS := $(patsubst %.c,$(B)/%.o,$(shell find node/kurrent tests -path '*kurrent*.c'))
$(KURRENT_OBJECTS) $(GENERATED)/kurrent.pb.o: private COMPILE += -isystem $(GENERATED)
$(KURRENT_OBJECTS): $(KURRENT_SCHEMA)
